package input_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/input"
)

// set sets one flag of a command that has a flag of each kind, and returns the flag's value.
func set(name, text string) (pflag.Value, error) {
	cmd := &cobra.Command{}
	f := cmd.Flags()
	f.String("path", "", "")
	f.Var(input.Duration(new(time.Duration), 0), "duration", "")
	f.Var(input.Time(new(time.Time)), "time", "")
	f.StringSlice("list", nil, "")
	f.StringToString("pairs", nil, "")
	f.Int64("number", 0, "")
	f.Var(input.Bytes(new(int64)), "max-bytes", "")
	input.Install(cmd)

	err := f.Set(name, text)
	return f.Lookup(name).Value, err
}

func TestOrdinarySpellings(t *testing.T) {
	for _, test := range []struct{ flag, text, want string }{
		{"duration", "7d", "168h0m0s"},
		{"duration", "1.5d", "36h0m0s"},
		{"duration", "2w1d12h", "372h0m0s"},
		{"duration", "1h30m", "1h30m0s"},
		{"duration", "-1ns", "-1ns"},
		{"duration", "0s", "0"},
		{"time", "2027-01-05 09:00:00+00:00", "2027-01-05T09:00:00Z"},
		{"time", "2027-01-05t09:00:00z", "2027-01-05T09:00:00Z"},
		{"time", "2027-01-05T09:00:00,5+01:00", "2027-01-05T09:00:00.5+01:00"},
		{"time", "2027-01-05T09:00-05:30", "2027-01-05T09:00:00-05:30"},
		{"time", "2027-01-05T09:00:00+0100", "2027-01-05T09:00:00+01:00"},
		{"time", "2027-01-05 09:00:00 +0100", "2027-01-05T09:00:00+01:00"},
		{"time", "2027-01-05 09:00:00+01", "2027-01-05T09:00:00+01:00"},
		{"time", "2027-01-05 09:00:00 UTC", "2027-01-05T09:00:00Z"},
		{"time", "2027-01-05 09:00:00 +0100 CET", "2027-01-05T09:00:00+01:00"},
		{"list", "a, b", "[a,b]"},
		{"list", "a ,\n b,", "[a,b]"},
		{"pairs", "a=1, b=", "[a=1,b=]"},
		{"number", "0100", "100"},
		{"number", "08", "8"},
		{"max-bytes", "8589934592", "8589934592"},
		{"max-bytes", "8GiB", "8589934592"},
		{"max-bytes", "1.5Gi", "1610612736"},
		{"max-bytes", "500 MB", "500000000"},
		{"max-bytes", "0100", "100"},
		{"max-bytes", "0x10", "16"},
		{"max-bytes", "-1", "-1"},
		{"path", " a b ", "a b"},
		{"path", "-", "-"},
		{"path", "./--a", "./--a"},
		{"path", "./~/a", "./~/a"},
	} {
		if got, err := set(test.flag, test.text); err != nil || got.String() != test.want {
			t.Errorf("--%s %q = %v with the error %v, want %s", test.flag, test.text, got, err, test.want)
		}
	}
}

func TestRelativeTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // stops the clock
		for text, age := range map[string]time.Duration{
			"10m":       10 * time.Minute,
			"-10m":      10 * time.Minute,
			" 10m ago ": 10 * time.Minute,
			"1d12h":     36 * time.Hour,
		} {
			want := time.Now().Add(-age)
			if got, err := input.ParseTime(text); err != nil || !got.Equal(want) {
				t.Errorf("ParseTime(%q) = %v with the error %v, want %v", text, got, err, want)
			}
		}
	})
}

func TestErrorsNameTheCause(t *testing.T) {
	for _, test := range []struct{ flag, text, want string }{
		{"duration", "7", "with the units"},
		{"duration", "1.2.3d", "with the units"},
		{"duration", "1 month", "with the units"},
		{"duration", "1000000w", "with the units"},
		{"time", "2027-01-05 09:00:00", "flag: include a time zone"},
		{"time", "2027-01-05T09:00", "flag: include a time zone"},
		{"time", "2027-01-05 09:00:00 CET", "include a time zone as Z, UTC or an offset"},
		{"time", "2027-01-05", "the date and the time of day"},
		{"time", "2027-02-30T09:00:00Z", "day out of range"},
		{"time", "0001-01-01T00:00:00Z", "unset time"},
		{"time", "10", "write 10m for ten minutes ago"},
		{"time", "0s", "write 10m for ten minutes ago"},
		{"time", "+10m", "write 10m for ten minutes ago"},
		{"time", "10M", "write 10m for ten minutes ago"},
		{"list", " , ", "must not be empty"},
		{"path", "--verify", "looks like another flag"},
		{"path", "~/backups", "write $HOME instead"},
		{"number", "1k", `"--number"`},
		{"max-bytes", "1,5G", "such as 500MB"},
		{"max-bytes", "1.5", "such as 500MB"},
		{"max-bytes", "8 gigs", "such as 500MB"},
		{"max-bytes", "9EiB", `"--max-bytes"`},
	} {
		if _, err := set(test.flag, test.text); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("--%s %q: error = %v, want one that contains %q", test.flag, test.text, err, test.want)
		}
	}
}

// Trimming must not make a member overlook its data.
func TestExistingPathKeepsItsSpaces(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("data ", 0o700); err != nil {
		t.Fatal(err)
	}

	for text, want := range map[string]string{"data ": "data ", "other ": "other"} {
		if got, err := set("path", text); err != nil || got.String() != want {
			t.Errorf("--path %q = %q with the error %v, want %q", text, got, err, want)
		}
	}
}

// A member that has been running with --data-dir=~/data must still find its data.
func TestExistingTildeDirectoryIsUsed(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("~", 0o700); err != nil {
		t.Fatal(err)
	}

	if got, err := set("path", "~/data"); err != nil || got.String() != "~/data" {
		t.Errorf("--path = %q with the error %v, want ~/data", got, err)
	}
}

// Callers copy a list flag element by element.
func TestListKeepsItsElements(t *testing.T) {
	got, _ := set("list", "a, b")
	if elements, ok := got.(pflag.SliceValue); !ok || len(elements.GetSlice()) != 2 {
		t.Errorf("the value is the %T %v, want a pflag.SliceValue with two elements", got, got)
	}
}
