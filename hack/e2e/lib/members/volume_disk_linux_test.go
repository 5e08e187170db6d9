package members

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
)

// TestPowerCut: a flushed write survives, any subset of the unflushed sectors may survive, and no later write does.
func TestPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := map[string]bool{}
		for seed := range uint64(100) {
			d := newFaultyDisk(make([]byte, 2*sectorBytes), seed)
			writeAndFlush := func(letter string) {
				if _, err := d.write(bytes.Repeat([]byte(letter), len(d.data)), 0); err != nil {
					t.Error(err)
				}
				d.flush()
			}

			d.inject(&faultRequest{CutAtFlush: new(2)})
			writeAndFlush("a")
			returned := make(chan struct{}, 1)
			go func() {
				writeAndFlush("b")
				returned <- struct{}{}
			}()
			synctest.Wait()
			if len(returned) > 0 {
				t.Fatal("a flush has returned without power")
			}

			d.inject(&faultRequest{Drain: true})
			<-returned
			writeAndFlush("c")
			d.inject(&faultRequest{RestorePower: true})
			outcomes[string(d.data[sectorBytes-1:][:2])] = true
		}

		if got := slices.Sorted(maps.Keys(outcomes)); !slices.Equal(got, []string{"aa", "ab", "ba", "bb"}) {
			t.Errorf("the two sectors hold %q", got)
		}
	})
}
