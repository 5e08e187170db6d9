package kv

import (
	"fmt"
	"testing"
)

// Every way of reading many values at once returns each key's newest value: a range that reads in parallel, and
// EachByRevision with plenty or little memory. The values are inline, compressed or incompressible, and their
// revision order differs from the key order.
func TestBulkReadsReturnNewestValues(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, s := &entryBuilder{}, mustOpen(t, "s", g.options("s"))
		defer mustClose(t, s)

		const keys = 2000
		tails := []string{"", separatedText("x"), string(noise(700))}
		want := map[string]string{}
		for n := range keys * 3 / 2 {
			key := fmt.Sprint(n * 37 % keys)
			want[key] = fmt.Sprint(n, tails[n%len(tails)])
			mustApply(t, s, []Entry{w.put(key, want[key])})
		}

		res, err := s.ReadWithin(t.Context(), readAllKeys(), Budget{Step: func() error { return nil }})
		must(t, err)
		_, inOnePart := contentsOf(t, s, 64<<20)
		_, inManyParts := contentsOf(t, s, 16<<10)

		for how, got := range map[string][]KeyValue{
			"a range":                       res.Responses[0].Range.KVs,
			"a sorted pass with 64 MiB RAM": inOnePart,
			"a sorted pass with 16 KiB RAM": inManyParts,
		} {
			if len(got) != keys {
				t.Errorf("%s has %d keys, want %d", how, len(got), keys)
			}
			for _, kv := range got {
				if string(kv.Value) != want[string(kv.Key)] {
					t.Fatalf("%s: key %s has the value %.20q, want %.20q", how, kv.Key, kv.Value, want[string(kv.Key)])
				}
			}
		}
	})
}
