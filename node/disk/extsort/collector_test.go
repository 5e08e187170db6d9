package extsort

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

// drained returns the keys of c in the order in which it visits them.
func drained(t *testing.T, c *Collector) (keys [][]byte, err error) {
	err = c.Drain(t.Context().Err, func(key, _ []byte) error {
		keys = append(keys, bytes.Clone(key))
		return nil
	})
	return keys, err
}

// The buffer compares keys word by word, and pads them with zeros. These keys have common prefixes of all lengths, and
// many differ only in their trailing zeros.
func TestOrderOfSimilarKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var want [][]byte
	for range 5000 {
		key := make([]byte, 1+random.IntN(4*wordBytes))
		for range random.IntN(3) {
			key[random.IntN(len(key))] = []byte{1, 0xff}[random.IntN(2)]
		}
		want = append(want, key)
	}
	slices.SortFunc(want, bytes.Compare)
	want = slices.CompactFunc(want, bytes.Equal)

	c := NewCollector(Resources{MemoryBytes: 1 << 20})
	defer c.Close()
	for _, i := range shuffled(len(want)) {
		if err := c.Add(want[i], nil); err != nil {
			t.Fatal(err)
		}
	}

	got, err := drained(t, c)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the %d keys are not visited in the order of bytes.Compare", len(want))
	}
}

// As long as Fits returns true, Add succeeds and the merge takes no further disk space.
func TestCollectorHoldsWhatFits(t *testing.T) {
	const memory = 128 << 10
	for name, test := range map[string]struct {
		scratch      *Scratch
		least, limit int // numbers of records
	}{
		"memory only":  {nil, 700, 900},
		"scratch file": {newScratch(t, plenty), 5000, 7000}, // seven runs
	} {
		t.Run(name, func(t *testing.T) {
			c := NewCollector(Resources{MemoryBytes: memory, Scratch: test.scratch})
			defer c.Close()

			added := 0
			for _, n := range shuffled(test.limit) {
				key, value := recordOf(n)
				if !c.Fits(len(key) + len(value)) {
					break
				}
				if err := c.Add(key, value); err != nil {
					t.Fatal(err)
				}
				added++
			}
			if added < test.least || added == test.limit {
				t.Errorf("%d records fit, want at least %d and less than %d", added, test.least, test.limit)
			}

			keys, err := drained(t, c)
			if err != nil || len(keys) != added {
				t.Errorf("Drain visited %d records with error %v, want %d and nil", len(keys), err, added)
			}
			if test.scratch != nil && test.scratch.Bytes() > int64(added)*115 {
				t.Errorf("the scratch file has %d bytes for %d records of 110 bytes", test.scratch.Bytes(), added)
			}
		})
	}
}

func TestCollectorReportsADuplicateKey(t *testing.T) {
	c := NewCollector(Resources{MemoryBytes: 1 << 20})
	defer c.Close()
	for _, key := range []string{"a", "b", "a"} {
		if err := c.Add([]byte(key), nil); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := drained(t, c); !errors.Is(err, ErrDuplicate) {
		t.Errorf("error = %v, want ErrDuplicate", err)
	}
}
