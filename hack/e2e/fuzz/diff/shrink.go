package main

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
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

// player plays operations on fresh stores, as pairs.play does.
type player func(ops func(etcd *side) iter.Seq[op]) (done []op, diff string, err error)

// shrinker searches for the shortest script that still shows a difference.
type shrinker struct {
	ctx    context.Context
	play   player
	out    io.Writer
	trials int
	kind   string // kind of the operation after which the difference first occurred
	until  time.Time
	best   []op
	diff   string
	// obstacle is the kind of operation after which the last trial has shown another difference, or "".
	obstacle string
}

// exhausted reports whether the search must end.
func (s *shrinker) exhausted() bool {
	return s.trials >= maxTrials || time.Now().After(s.until) || s.ctx.Err() != nil
}

// try runs a candidate and keeps it if it shows a difference.
func (s *shrinker) try(candidate []op) bool {
	s.obstacle = ""
	if s.exhausted() {
		return false
	}

	s.trials++
	done, diff, err := s.play(func(etcd *side) iter.Seq[op] { return renumbered(candidate, etcd) })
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
		s.obstacle = kind
		return false
	}

	s.best, s.diff = done, diff
	fmt.Fprintf(s.out, "trial %d: reproduced with %d operations\n", s.trials, len(done))
	return true
}

// shrink returns a short script that reproduces the difference after the last operation of a script, and the
// difference. ok is false if the difference is not reproducible.
func shrink(ctx context.Context, play player, out io.Writer, script []op) (best []op, diff string, ok bool) {
	s := &shrinker{
		ctx:   ctx,
		play:  play,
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

	s.dropKinds()
	s.dropOps()
	s.simplify()
	if s.exhausted() {
		fmt.Fprintf(out, "shrinking stopped after %d trials: a shorter script may exist\n", s.trials)
	}
	return s.best, s.diff, true
}

// dropKinds removes all operations of one kind at a time, the most frequent kind first, but not the last operation.
//
// A difference needs few kinds, but its users, logins and leases come from all over the script. So dropOps can remove
// no large part, and would use up the time with long trials.
func (s *shrinker) dropKinds() {
	counts := map[string]int{}
	for _, o := range s.best {
		counts[o.Kind]++
	}
	names := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(names, func(a, b string) int { return counts[b] - counts[a] })

	for _, name := range names {
		s.dropKind(s.best, name)
	}
}

// dropKind tries a script without a kind. If another kind then shows a permitted difference, it removes that kind too.
func (s *shrinker) dropKind(script []op, name string) {
	last := len(script) - 1
	candidate := slices.DeleteFunc(slices.Clone(script[:last]), func(o op) bool { return o.Kind == name })
	candidate = append(candidate, script[last])

	if len(candidate) < len(script) && !s.try(candidate) {
		s.dropKind(candidate, s.obstacle)
	}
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
