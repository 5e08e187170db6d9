package kv

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"raftsman.dev/node/store/kv/seeds"
)

// TestAttachments compares the keys of leases with a plain map, for few and many keys. Keys attached to a lease that
// does not exist must be ignored.
func TestAttachments(t *testing.T) {
	type attached struct {
		lease int64
		key   string
	}
	for _, seed := range seeds.Of(t, 3) {
		rng := rand.New(rand.NewPCG(seed, 12))
		leases, model := map[int64]leaseWithKeys{0: {}, 1: {}, 2: {}}, map[attached]bool{}
		for step := range 4000 {
			x := attached{int64(rng.IntN(3)), fmt.Sprint(rng.IntN(maxPacked / 4))}
			present := rng.IntN(8) < 3+2*(step/1000%2) // fewer keys, then more of them
			attach(leases, 3, []byte(x.key), true)
			attach(leases, x.lease, []byte(x.key), present)
			if present {
				model[x] = true
			} else {
				delete(model, x)
			}

			n := 0
			for lease, l := range leases {
				for key := range l.keys.all() {
					n++
					if !model[attached{lease, key}] {
						t.Fatalf("seed %d: after %d steps lease %d has key %s", seed, step, lease, key)
					}
				}
			}

			if n != len(model) || len(leases) != 3 {
				t.Fatalf("seed %d: after %d steps %d keys on %d leases, want %d on 3",
					seed, step, n, len(leases), len(model))
			}
		}
	}
}
