package certs

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestIssueChecksTheCAs copies a directory that Create has written, damages it or lets it age, and then issues new
// one-hour certificates from it. Issue must reject unusable CAs with the reason, and then leave no files behind.
func TestIssueChecksTheCAs(t *testing.T) {
	own, other := newFixture(t), newFixture(t)

	for name, c := range map[string]struct {
		// age is the time since Create, and missing is a path to delete.
		age     time.Duration
		missing string
		foreign []string // files to replace with those of another cluster
		want    string   // substring of the error; empty for success
	}{
		// Only the CAs matter. They must outlast the new certificates, so 61 minutes are enough, but 59 are not. The
		// error then suggests a lifetime of fifty-something minutes.
		"expired certificates": {age: 2 * time.Hour},
		"just enough time":     {age: CALifetime - 61*time.Minute},
		"expiring CAs":         {age: CALifetime - 59*time.Minute, want: "set --lifetime below 5"},
		"expired CAs":          {age: CALifetime, want: "has expired"},
		"wrong clock":          {age: -time.Hour, want: "clock"},
		"no key of a member":   {missing: "member/member.key"},
		"no CAs":               {missing: "ca", want: "ca/member.crt: no such file"},
		"no key of a CA":       {missing: "ca/client.key", want: "ca/client.key: no such file"},
		"foreign key":          {foreign: []string{"ca/member.key"}, want: "not a CA and its key"},
		"foreign member CA":    {foreign: []string{"ca/member.key", "ca/member.crt"}, want: "has not signed"},
		"foreign client CA":    {foreign: []string{"ca/client.key", "ca/client.crt"}, want: "has not signed"},
	} {
		t.Run(name, func(t *testing.T) {
			from, parent := t.TempDir(), t.TempDir()
			check(os.CopyFS(from, os.DirFS(own.dir)))
			if c.missing != "" {
				check(os.RemoveAll(filepath.Join(from, c.missing)))
			}
			for _, file := range c.foreign {
				check(os.WriteFile(filepath.Join(from, file), must(os.ReadFile(filepath.Join(other.dir, file))), 0o600))
			}

			err := Issue(filepath.Join(parent, "new"), from, []string{"d"}, own.clock.Add(c.age), time.Hour)
			switch {
			case c.want == "":
				check(err)
			case err == nil || !strings.Contains(err.Error(), c.want):
				t.Errorf("Issue: error = %v, want it to contain %q", err, c.want)
			case len(must(os.ReadDir(parent))) > 0:
				t.Error("Issue failed but left files behind")
			}
		})
	}
}

// TestIssueDoesNotCopyCAKey checks that the CA's key is not copied if it is in the same file as the CA's certificate,
// as some other tools store it.
func TestIssueDoesNotCopyCAKey(t *testing.T) {
	own := newFixture(t)
	ca := caFiles(own.dir, memberCA)
	certificate := must(os.ReadFile(ca.Cert))
	check(os.WriteFile(ca.Cert, append(must(os.ReadFile(ca.Key)), certificate...), 0o600))

	dir := filepath.Join(t.TempDir(), "new")
	check(Issue(dir, own.dir, []string{"d"}, own.clock, time.Hour))

	trusted := must(os.ReadFile(Options{Dir: filepath.Join(dir, DirMember)}.Files(Peer).CA))
	if !bytes.Equal(trusted, certificate) {
		t.Errorf("the member's CA file is:\n%s\nwant only the CA's certificate", trusted)
	}
}

func TestHostsAreNamesOrAddresses(t *testing.T) {
	for host, valid := range map[string]bool{
		"node-1":        true,
		"*.example.com": true,
		"1.example.k8s": true,
		"::1":           true,
		"10.0.0.256":    false,
		"a..b":          false,
		"-":             false,
	} {
		if err := checkHosts([]string{host}); (err == nil) != valid {
			t.Errorf("checkHosts with host %q: error = %v, want valid = %v", host, err, valid)
		}
	}
}
