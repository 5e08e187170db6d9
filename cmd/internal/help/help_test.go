package help

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestBooleanFlagsAreListedWithoutAValue(t *testing.T) {
	root := &cobra.Command{Use: "tool"}
	root.PersistentFlags().Bool("inherited", false, "a flag of the parent")

	sub := &cobra.Command{Use: "sub"}
	sub.Flags().Bool("off", false, "off by default")
	sub.Flags().Bool("on", true, "on by default")
	root.AddCommand(sub)
	Install(root)

	got := sub.UsageString()
	for _, want := range []string{
		"--off   off by default\n",
		"--on    on by default (default true)\n",
		"--inherited   a flag of the parent",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("usage:\n%s\nwant it to contain %q", got, want)
		}
	}
}
