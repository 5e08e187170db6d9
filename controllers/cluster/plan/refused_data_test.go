package plan

import (
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// Only db-0 and db-1 of five members answer. DataRefused replaces QuorumLost only if opening the data would restore the
// quorum.
func TestRefusedDataExplainsQuorumLoss(t *testing.T) {
	for refusing, want := range map[string]string{"db-2": api.ReasonDataRefused, "db-1": api.ReasonQuorumLost} {
		c := newRecoveryCase()
		c.seen.Pods = append(c.seen.Pods[:2], Pod{Name: "db-2"})
		p := &c.seen.Pods[c.want.Ordinal(refusing)]
		p.Report = nil
		p.DataRefused = "format 2"

		step := awaitQuorum(c.want, c.seen)
		step.add(checkRefusedData(&situation{want: c.want, seen: c.seen, step: step}))
		if step.Reason != want {
			t.Errorf("%s refuses its data: Reason = %s, want %s", refusing, step.Reason, want)
		}
		if quote := refusing + " cannot open its data: format 2"; !strings.HasPrefix(step.Message, quote) {
			t.Errorf("Message = %q, want the prefix %q", step.Message, quote)
		}
	}
}
