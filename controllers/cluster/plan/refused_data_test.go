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
		addFinding(&step, checkRefusedData(&situation{want: c.want, seen: c.seen, step: step}))
		if step.Reason != want {
			t.Errorf("%s refuses its data: Reason = %s, want %s", refusing, step.Reason, want)
		}
		if quote := refusing + " cannot open its data: format 2"; !strings.HasPrefix(step.Message, quote) {
			t.Errorf("Message = %q, want the prefix %q", step.Message, quote)
		}
	}
}

func TestRefusedDataOnForeignClaimIsNotTheCause(t *testing.T) {
	for foreign, want := range map[bool]string{false: api.ReasonDataRefused, true: ""} {
		c := newRecoveryCase()
		c.seen.Pods = append(c.seen.Pods[:2], Pod{Name: "db-2", DataRefused: "use an empty volume"})
		c.seen.Claims = []Claim{{Pod: "db-2", Foreign: foreign}}

		f := checkRefusedData(&situation{want: c.want, seen: c.seen, step: awaitQuorum(c.want, c.seen)})
		if f.reason != want {
			t.Errorf("with a foreign claim = %v: reason = %q, want %q", foreign, f.reason, want)
		}
	}
}
