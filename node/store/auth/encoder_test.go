package auth

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// randomChange returns a change of any kind. It draws from so few names that most changes are valid.
func randomChange(random *rand.Rand) Change {
	names := []string{Root, "a", "bb", "ccc", "s:a", "s:b", "z"}
	pick := func() string { return names[random.IntN(len(names))] }

	c := managed(random.IntN(2) == 0, []string{"s:a", "s:b"}[:random.IntN(3)]...)
	c.Op = Enable + Op(random.IntN(int(SetManaged)))
	c.User = pick()
	c.Role = pick()
	c.Hash = pick()
	c.NoPassword = random.IntN(4) == 0
	c.Permission = OnPrefix(Access(1+random.IntN(3)), pick())
	c.TokenKey = pick()
	return c
}

// The encoder also has to go back to earlier states, as after a batch that has failed. States share their lists, so the
// test checks too that no change modifies an earlier state.
func TestEncoderAgreesWithAppendTo(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var e Encoder
		states := []*State{New()}
		want := [][]byte{New().AppendTo(nil)}

		for step := range 1000 {
			c := randomChange(random)
			if next, err := e.Apply(states[len(states)-1], &c); err == nil {
				states = append(states, next)
				want = append(want, next.AppendTo(nil))
			}

			i := len(states) - 1
			if random.IntN(4) == 0 {
				i = random.IntN(len(states))
			}
			if got := e.Encode(states[i]); !bytes.Equal(got, want[i]) {
				t.Fatalf("seed %d, step %d: Encode(state %d) = %x, want %x", seed, step, i, got, want[i])
			}
		}
	}
}

func TestOnlyChangedEntriesAreEncoded(t *testing.T) {
	var list encodedList[string]
	for _, step := range []struct{ entries, wantEncoded []string }{
		{[]string{"a", "b", "d"}, []string{"a", "b", "d"}},
		{[]string{"a", "b", "d"}, nil},
		{[]string{"a", "b", "c", "d"}, []string{"c"}},
		{[]string{"a", "long", "c", "d"}, []string{"long"}},
		{[]string{"a", "c", "d"}, nil},
		{[]string{"x", "c", "y"}, []string{"x", "c", "y"}},
		{nil, nil},
	} {
		var encoded []string
		appendOne := func(b []byte, entry string) []byte {
			encoded = append(encoded, entry)
			return fmt.Append(b, entry)
		}

		list.update(step.entries, func(a, b *string) bool { return *a == *b }, appendOne, nil)
		if !slices.Equal(encoded, step.wantEncoded) {
			t.Errorf("update(%q) has encoded %q, want %q", step.entries, encoded, step.wantEncoded)
		}
		if got, want := list.appendTo(nil), appendList(nil, step.entries, appendOne); !bytes.Equal(got, want) {
			t.Errorf("after update(%q): appendTo = %q, want %q", step.entries, got, want)
		}
	}
}
