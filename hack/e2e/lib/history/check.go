package history

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// never is the end of an operation with unknown outcome, which may take effect at any time.
const never = math.MaxInt64

// input is an operation as the input of the model.
type input struct {
	write bool
	key   string
	value string
}

// register is the model: a key holds the value that was written last, and is empty at first. Keys are independent, so
// each is checked separately.
func register() porcupine.Model {
	return porcupine.Model{
		Partition: func(all []porcupine.Operation) [][]porcupine.Operation {
			byKey := map[string][]porcupine.Operation{}
			for _, o := range all {
				key := o.Input.(input).key
				byKey[key] = append(byKey[key], o)
			}
			return slices.Collect(maps.Values(byKey))
		},
		Init: func() any { return "" },
		Step: func(state, in, out any) (bool, any) {
			op := in.(input)
			if op.write {
				return true, op.value
			}
			return out.(string) == state.(string), state
		},
	}
}

// CheckLinearizable returns an error if the history is not linearizable: there must be an order of all operations, each
// at one point between its start and its end, that explains every read. It also returns an error if it cannot decide
// within limit.
func (h History) CheckLinearizable(limit time.Duration) error {
	if err := h.checkValues(); err != nil {
		return err
	}

	model := register()
	operations := h.operations()
	switch porcupine.CheckOperationsTimeout(model, operations, limit) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf(
			"linearizability of the history with %d operations is undecided after %v: use more keys or a shorter run",
			len(operations), limit)
	}

	for _, part := range model.Partition(operations) {
		if !porcupine.CheckOperations(model, part) {
			return fmt.Errorf("the history is not linearizable: no order explains the %d operations on key %s:\n%s",
				len(part), part[0].Input.(input).key, recentOperations(part))
		}
	}

	return fmt.Errorf("the history of %d operations is not linearizable", len(operations))
}

// checkValues checks the preconditions: every value is written only once, and every read value was written.
func (h History) checkValues() error {
	type place struct{ key, value string }
	written := map[place]bool{}
	for _, o := range h {
		if o.Kind != Put {
			continue
		}
		at := place{o.Key, o.Value}
		if o.Value == "" || written[at] {
			return fmt.Errorf("value %q of key %s was written twice or is empty: such a history cannot be checked",
				o.Value, o.Key)
		}
		written[at] = o.Outcome != Failed
	}

	for _, o := range h {
		if o.Kind == Get && o.Outcome == OK && o.Value != "" && !written[place{o.Key, o.Value}] {
			return fmt.Errorf(
				"client %d read %q from key %s at %v: that value was never written, or its write was rejected",
				o.Client, o.Value, o.Key, o.End)
		}
	}

	return nil
}

// operations converts a history for the checker. A write with unknown outcome is omitted if its value was never read,
// because it may not have happened. If its value was read, it ends at the first such read at the latest. Neither
// changes the result, and both avoid an exponential search.
func (h History) operations() []porcupine.Operation {
	seen := map[string]time.Duration{} // end of the first read that returned the value
	for _, o := range h {
		if o.Kind == Get && o.Outcome == OK && o.Value != "" {
			at, ok := seen[o.Key+"\x00"+o.Value]
			if !ok || o.End < at {
				seen[o.Key+"\x00"+o.Value] = o.End
			}
		}
	}

	var all []porcupine.Operation
	for _, o := range h {
		op := porcupine.Operation{
			ClientId: o.Client,
			Input:    input{o.Kind == Put, o.Key, o.Value},
			Call:     int64(o.Start),
			Output:   o.Value,
			Return:   int64(o.End),
		}
		switch {
		case o.Outcome == Failed, o.Kind == Get && o.Outcome != OK:
			continue
		case o.Outcome == Unknown:
			at, ok := seen[o.Key+"\x00"+o.Value]
			if !ok {
				continue
			}
			op.Return = never
			if at > o.Start {
				op.Return = int64(at)
			}
		}
		all = append(all, op)
	}

	return all
}

// recentOperations lists the last 40 operations on a key as text.
func recentOperations(part []porcupine.Operation) string {
	const most = 40
	slices.SortFunc(part, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	var text []byte
	for _, o := range part[max(0, len(part)-most):] {
		in, end := o.Input.(input), "never"
		if o.Return != never {
			end = time.Duration(o.Return).String()
		}
		word := "get"
		if in.write {
			word = "put"
		}
		text = fmt.Appendf(text, "  %v to %s: client %d %s %q\n",
			time.Duration(o.Call), end, o.ClientId, word, o.Output)
	}

	return string(text)
}

// CheckKept returns an error if an acknowledged write is lost. It checks keys that were written once. final contains
// their values, read after all writers had stopped.
func (h History) CheckKept(final map[string]string) error {
	writes := map[string]int{}
	for _, o := range h {
		if o.Kind == Put {
			writes[o.Key]++
		}
	}

	var lost []string
	checked := 0
	for _, o := range h {
		if o.Kind != Put || o.Outcome != OK || writes[o.Key] != 1 {
			continue
		}
		checked++
		if got := final[o.Key]; got != o.Value {
			lost = append(lost, fmt.Sprintf("%s: %q was acknowledged at %v, but the value is %q",
				o.Key, o.Value, o.End, got))
		}
	}

	if len(lost) > 0 {
		return fmt.Errorf("%d of %d acknowledged writes are lost; the first: %s", len(lost), checked, lost[0])
	}
	if checked == 0 {
		return fmt.Errorf(
			"none of %d operations is an acknowledged write to a key that was written once: nothing was checked",
			len(h))
	}

	return nil
}

// Event is a change that a watcher has received. Value is empty for a deletion.
type Event struct {
	Revision int64  `json:"rev"`
	Key      string `json:"key"`
	Value    string `json:"v,omitempty"`
}

// CheckWatched returns an error unless a watcher has received every revision exactly once and in order, and every
// acknowledged write at the revision in its response. The watcher must cover all keys, and no revision may change more
// than one key.
func (h History) CheckWatched(events []Event) error {
	if len(events) == 0 {
		return errors.New("the watcher has received nothing")
	}

	first := events[0].Revision
	for i, e := range events {
		if want := first + int64(i); e.Revision != want {
			return fmt.Errorf("the watcher has received revision %d after revision %d", e.Revision, want-1)
		}
	}

	for _, o := range h.acknowledged() {
		i := o.Revision - first
		if i < 0 || i >= int64(len(events)) {
			return fmt.Errorf("the watcher has not received revision %d, which was acknowledged at %v",
				o.Revision, o.End)
		}
		if want := (Event{Revision: o.Revision, Key: o.Key, Value: o.Value}); events[i] != want {
			return fmt.Errorf("the watcher has received %+v, but %+v was acknowledged at %v", events[i], want, o.End)
		}
	}
	return nil
}
