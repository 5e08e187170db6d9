package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
)

// maxTrials and maxShrinking limit the search for a shorter script.
const (
	maxTrials    = 400
	maxShrinking = 15 * time.Minute
)

// shrinker searches for the shortest script that still shows a difference.
type shrinker struct {
	pairs  *pairs
	out    io.Writer
	trials int
	kind   string // kind of the operation after which the difference first occurred
	until  time.Time
	best   []op
	diff   string
}

// try runs a candidate and keeps it if it shows a difference.
func (s *shrinker) try(candidate []op) bool {
	if s.trials >= maxTrials || time.Now().After(s.until) || s.pairs.ctx.Err() != nil {
		return false
	}

	s.trials++
	done, diff, err := s.pairs.replay(candidate)
	if err != nil {
		fmt.Fprintf(s.out, "trial %d has no result: %v\n", s.trials, err)
		return false
	}
	if diff == "" {
		return false
	}

	// A permitted difference, which sequences are generated to avoid.
	if kind := done[len(done)-1].Kind; kind != s.kind {
		fmt.Fprintf(s.out, "trial %d shows another difference, after %s\n", s.trials, kind)
		return false
	}

	s.best, s.diff = done, diff
	fmt.Fprintf(s.out, "trial %d: reproduced with %d operations\n", s.trials, len(done))
	return true
}

// shrink returns a short script that reproduces the difference after the last operation of a script, and the
// difference. ok is false if the difference is not reproducible.
func shrink(p *pairs, out io.Writer, script []op) (best []op, diff string, ok bool) {
	s := &shrinker{
		pairs: p,
		out:   out,
		until: time.Now().Add(maxShrinking),
		best:  script,
		kind:  script[len(script)-1].Kind,
	}

	shown := false
	for tries := 0; tries < 2 && !shown; tries++ { // it may depend on timing
		shown = s.try(script)
	}

	if !shown {
		return script, "", false
	}

	s.dropOps()
	s.simplify()
	return s.best, s.diff, true
}

// dropOps removes halves, quarters and so on, down to single operations.
func (s *shrinker) dropOps() {
	for size := (len(s.best) + 1) / 2; size >= 1; {
		dropped := false
		for from := len(s.best) - size; ; from -= size {
			from = min(max(from, 0), len(s.best))
			to := min(from+size, len(s.best))
			if to > from && len(s.best) > 1 && s.try(slices.Concat(s.best[:from], s.best[to:])) {
				dropped = true
			}
			if from == 0 {
				break
			}
		}

		if size == 1 && !dropped {
			return
		}
		if size > 1 {
			size = (size + 1) / 2
		}
	}
}

// simplify removes fields and list elements from the requests as long as the difference remains.
func (s *shrinker) simplify() {
	for i := 0; i < len(s.best); i++ {
		for n := 0; i < len(s.best); {
			candidate := slices.Clone(s.best)
			candidate[i].Req = proto.Clone(s.best[i].Req)
			if !clearNth(candidate[i].Req, n) {
				break
			}
			if !s.try(candidate) {
				n++
			}
		}
	}
}

// clearNth clears the nth field or list element of a message, where nested ones come first. It returns false if there
// are fewer.
func clearNth(m proto.Message, n int) (cleared bool) {
	// The function never fails.
	_ = protorange.Options{Stable: true}.Range(m.ProtoReflect(), nil, func(p protopath.Values) error {
		n--
		if n != -1 {
			return nil
		}

		parent := p.Index(-2).Value
		switch step := p.Index(-1).Step; step.Kind() {
		case protopath.FieldAccessStep:
			parent.Message().Clear(step.FieldDescriptor())
		case protopath.ListIndexStep:
			list := parent.List()
			for i := step.ListIndex() + 1; i < list.Len(); i++ {
				list.Set(i-1, list.Get(i))
			}
			list.Truncate(list.Len() - 1)
		default: // the message itself
			return nil
		}

		cleared = true
		return protorange.Terminate
	})
	return cleared
}
