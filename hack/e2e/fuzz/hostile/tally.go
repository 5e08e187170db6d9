package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

// The outcomes of calls, besides the errors of members.
const (
	served       = "OK"
	unread       = "response left unread"
	streamed     = "stream served until the attacker left"
	abandoned    = "no response until the attacker left"
	disconnected = "connection or stream closed by the member"
	notConnected = "no connection"
)

// outcomeColumns is the length at which an outcome is cut.
const outcomeColumns = 80

var numbers = regexp.MustCompile(`\b[0-9a-f]*\d[0-9a-f]*\b`)

// outcomeOf returns the outcome of a call of a gRPC client.
func outcomeOf(err error) string {
	if err == nil {
		return served
	}
	return generalize(status.Convert(err).Message())
}

// generalize removes the details from the text of an error, so that errors of one kind are counted together.
func generalize(text string) string {
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "etcdserver: "), `"`)
	text = numbers.ReplaceAllString(text[:min(len(text), 2*outcomeColumns)], "N")
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return ' '
		}
		return r
	}, text[:min(len(text), outcomeColumns)])
}

// tally counts calls by name and outcome. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]map[string]int
}

func newTally() *tally { return &tally{counts: map[string]map[string]int{}} }

func (t *tally) add(name, outcome string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.counts[name] == nil {
		t.counts[name] = map[string]int{}
	}
	t.counts[name][outcome]++
}

func (t *tally) total() (sum int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, outcomes := range t.counts {
		for _, count := range outcomes {
			sum += count
		}
	}
	return sum
}

// print lists the outcomes of each name, the most frequent first.
func (t *tally) print(out io.Writer, title string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	fmt.Fprintf(out, "\n%s:\n", title)
	for _, name := range slices.Sorted(maps.Keys(t.counts)) {
		counts := t.counts[name]
		byCount := func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) }

		for _, outcome := range slices.SortedFunc(maps.Keys(counts), byCount) {
			fmt.Fprintf(out, "  %-34s %8d  %s\n", name, counts[outcome], outcome)
			name = ""
		}
	}
}

// checkEffect fails if the attacks were harmless because they did not reach the members, or their state machine.
func checkEffect(t *tally) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, m := range methods() {
		counts := t.counts[m.name()]
		if len(counts) == 0 || (len(counts) == 1 && counts[notConnected] > 0) {
			err = errors.Join(err, fmt.Errorf("no attack has reached %s", m.name()))
		}
	}

	for _, path := range []string{
		pb.KV_Range_FullMethodName,
		pb.KV_Put_FullMethodName,
		pb.KV_DeleteRange_FullMethodName,
		pb.KV_Txn_FullMethodName,
		pb.Watch_Watch_FullMethodName,
		pb.Lease_LeaseGrant_FullMethodName,
		pb.Lease_LeaseRevoke_FullMethodName,
	} {
		name := methodAt(path).name()
		if t.counts[name][served]+t.counts[name][streamed] == 0 {
			err = errors.Join(err, fmt.Errorf("the members have executed no hostile call of %s", name))
		}
	}
	return err
}
