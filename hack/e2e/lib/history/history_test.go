package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

const limit = 20 * time.Second

func put(value string, start, end int, outcome Outcome) Operation {
	return Operation{
		Kind:    Put,
		Key:     "k",
		Value:   value,
		Start:   time.Duration(start),
		End:     time.Duration(end),
		Outcome: outcome,
	}
}

func get(value string, start, end int) Operation {
	return Operation{
		Client:  1,
		Kind:    Get,
		Key:     "k",
		Value:   value,
		Start:   time.Duration(start),
		End:     time.Duration(end),
		Outcome: OK,
	}
}

func TestVerdicts(t *testing.T) {
	cases := []struct {
		name string
		h    History
		want string // part of the error, empty for a good history
	}{
		{"write then read", History{put("a", 0, 1, OK), get("a", 2, 3)}, ""},
		{"nothing before the write", History{get("", 0, 1), put("a", 2, 3, OK)}, ""},
		{
			"a concurrent read may see either",
			History{put("a", 0, 1, OK), put("b", 2, 5, OK), get("a", 3, 4), get("b", 6, 7)},
			"",
		},
		{"an acknowledged write is lost", History{put("a", 0, 1, OK), get("", 2, 3)}, "not linearizable"},
		{"a stale read", History{put("a", 0, 1, OK), put("b", 2, 3, OK), get("a", 4, 5)}, "not linearizable"},
		{
			"time runs backwards",
			History{put("a", 0, 1, OK), put("b", 2, 9, OK), get("b", 3, 4), get("a", 5, 6)},
			"not linearizable",
		},
		{
			"an unknown write may happen late",
			History{put("a", 0, 1, OK), put("b", 2, 3, Unknown), get("a", 4, 5), get("b", 6, 7)},
			"",
		},
		{
			"an unknown write may never happen",
			History{put("a", 0, 1, OK), put("b", 2, 3, Unknown), get("a", 4, 5), get("a", 6, 7)},
			"",
		},
		{
			"an unknown write happens once",
			History{put("b", 0, 1, Unknown), get("b", 2, 3), put("a", 4, 5, OK), get("a", 6, 7), get("b", 8, 9)},
			"not linearizable",
		},
		{
			"an unknown write does not undo itself",
			History{put("a", 0, 1, OK), put("b", 2, 3, Unknown), get("b", 4, 5), get("a", 6, 7)},
			"not linearizable",
		},
		{"a rejected write is read", History{put("a", 0, 1, Failed), get("a", 2, 3)}, "rejected"},
		{"a value from nowhere", History{get("z", 0, 1)}, "never written"},
		{"a value written twice", History{put("a", 0, 1, OK), put("a", 2, 3, OK)}, "written twice"},
		{"a read of unknown outcome says nothing", History{put("a", 0, 1, OK), {
			Kind:    Get,
			Key:     "k",
			Start:   2,
			End:     3,
			Outcome: Unknown,
		}}, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			err := c.h.CheckLinearizable(limit)
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

// TestRandomHistories generates linearizable histories of a register, and then adds a read that misses an acknowledged
// write.
func TestRandomHistories(t *testing.T) {
	seed := uint64(time.Now().UnixNano()) % 1_000_000
	t.Logf("seed=%d", seed)
	for round := range 200 {
		rng := rand.New(rand.NewPCG(seed, uint64(round)))
		h := honest(rng, 60)
		if err := h.CheckLinearizable(limit); err != nil {
			t.Fatalf("round %d: a linearizable history is rejected: %v", round, err)
		}

		last := h[len(h)-1].End + 1000
		acked := slices.IndexFunc(h, func(o Operation) bool { return o.Kind == Put && o.Outcome == OK })
		if acked < 0 {
			continue
		}

		// An empty read at the end contradicts every acknowledged write.
		lie := append(slices.Clone(h), Operation{
			Client:  99,
			Kind:    Get,
			Key:     h[acked].Key,
			Start:   last,
			End:     last + 1,
			Outcome: OK,
		})
		if lie.CheckLinearizable(limit) == nil {
			t.Fatalf("round %d: a lost write is not found", round)
		}
	}
}

// honest simulates one register per key with overlapping operations of several clients.
func honest(rng *rand.Rand, n int) History {
	var h History
	state := map[string]string{}
	type late struct{ key, value string }
	var pending []late
	free := make([]int, 4) // when each client is idle again

	for i := range n {
		moment := 10 * (i + 1) // time at which the operation takes effect
		client := i % len(free)

		o := Operation{
			Client:  client,
			Key:     fmt.Sprint("k", rng.IntN(3)),
			Outcome: OK,
			Start:   time.Duration(max(free[client], moment-rng.IntN(40))),
			End:     time.Duration(moment + rng.IntN(39)),
		}

		free[client] = int(o.End)
		for j := 0; j < len(pending); j++ { // writes with unknown outcome may take effect now
			if rng.IntN(10) == 0 {
				state[pending[j].key] = pending[j].value
				pending = slices.Delete(pending, j, j+1)
			}
		}

		if rng.IntN(2) == 0 {
			o.Kind, o.Value = Put, fmt.Sprint("v", i)
			if rng.IntN(5) == 0 {
				o.Outcome = Unknown
				pending = append(pending, late{o.Key, o.Value})
			} else {
				state[o.Key] = o.Value
			}
		} else {
			o.Kind, o.Value = Get, state[o.Key]
		}

		if o.Start > time.Duration(moment) { // the client was busy: it skips this slot
			if o.Kind == Put && o.Outcome == OK {
				o.Outcome = Unknown // the register has the value, but the client received no response
				o.Start = time.Duration(moment)
			} else {
				continue
			}
		}

		h = append(h, o)
	}

	return h
}

func TestKept(t *testing.T) {
	h := History{
		{Kind: Put, Key: "own/1", Value: "1", Outcome: OK},
		{Kind: Put, Key: "own/2", Value: "2", Outcome: Unknown},
		{Kind: Put, Key: "shared", Value: "3", Outcome: OK},
		{Kind: Put, Key: "shared", Value: "4", Outcome: OK},
	}

	if err := h.CheckKept(map[string]string{"own/1": "1", "shared": "4"}); err != nil {
		t.Error(err)
	}
	if err := h.CheckKept(map[string]string{"own/2": "2"}); err == nil || !strings.Contains(err.Error(), "own/1") {
		t.Errorf("a lost write is not named: %v", err)
	}
	if err := h[1:2].CheckKept(nil); err == nil {
		t.Error("a history in which nothing was acknowledged passes")
	}
}

func TestGapAndFigures(t *testing.T) {
	ms := time.Millisecond
	h := History{
		{
			Kind:    Put,
			Key:     "a",
			Value:   "1",
			Start:   0,
			End:     100 * ms,
			Outcome: OK,
		},
		{
			Kind:    Put,
			Key:     "b",
			Value:   "2",
			Start:   100 * ms,
			End:     1100 * ms,
			Outcome: Unknown,
		},
		{
			Kind:    Get,
			Key:     "a",
			Value:   "1",
			Start:   100 * ms,
			End:     300 * ms,
			Outcome: OK,
		},
		{
			Kind:    Put,
			Key:     "c",
			Value:   "3",
			Start:   0,
			End:     900 * ms,
			Outcome: OK,
		},
		{
			Kind:    Put,
			Key:     "d",
			Value:   "4",
			Start:   0,
			End:     950 * ms,
			Outcome: Failed,
		},
	}

	if g := h.Window(0, time.Second, time.Second, nil).Gap; g.From != 100*ms || g.To != 900*ms {
		t.Errorf("the largest gap is %v", g)
	}
	if g := h.Window(0, 3*time.Second, 3*time.Second, nil).Gap; g.Length() != 2100*ms {
		t.Errorf("a run that ends without an acknowledgement has the gap %v", g)
	}

	f := h.Figures(2 * time.Second)
	if f.Writes != 2 || f.Reads != 1 || f.Unknown != 1 || f.Failed != 1 || f.PerSecond != 1 {
		t.Errorf("figures: %v", f)
	}
}

func TestPeriods(t *testing.T) {
	ack := func(cluster uint64, at time.Duration) Operation {
		return Operation{Kind: Put, Outcome: OK, Cluster: cluster, End: at}
	}
	h := History{ack(2, 6), ack(1, 1), ack(1, 2), ack(2, 4), {Kind: Put, Outcome: Unknown, End: 5}}
	want := []Period{{Cluster: 1, From: 1, To: 2, Writes: 2}, {Cluster: 2, From: 4, To: 6, Writes: 2}}
	if got := h.Periods(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}

	if got := append(h, ack(1, 5)).Periods(); len(got) != 4 {
		t.Errorf("with one late write of the first cluster: got %+v, want 4 periods", got)
	}
}

func TestCheckWatched(t *testing.T) {
	a := Event{5, "a", "1"}
	b := Event{6, "b", "2"}
	c := Event{7, "c", "3"}
	ack := func(e Event) Operation {
		return Operation{
			Kind:     Put,
			Outcome:  OK,
			Key:      e.Key,
			Value:    e.Value,
			Revision: e.Revision,
		}
	}

	h := History{ack(a), {Kind: Put, Outcome: Unknown, Key: b.Key, Value: b.Value}, ack(c)}
	if err := h.CheckWatched([]Event{a, b, c}); err != nil {
		t.Error(err)
	}

	for name, events := range map[string][]Event{
		"nothing":       nil,
		"late start":    {b, c},
		"early end":     {a, b},
		"gap":           {a, c},
		"duplicate":     {a, b, b, c},
		"another value": {a, b, {7, "c", "4"}},
	} {
		if h.CheckWatched(events) == nil {
			t.Errorf("%s: the events %v are accepted", name, events)
		}
	}
}
