package main

import (
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// renumbered returns the rest of a played script, with revisions that name the same writes as they did then. Otherwise
// no write could be removed before a request that needs an exact revision:
//
//	played                          without the first line
//	Put a             revision 2
//	Put b             revision 3    Put b             revision 2
//	Range revision:3                Range revision:2
//
// Each operation must have run on etcd before the next one is taken.
func renumbered(script []op, etcd *side) iter.Seq[op] {
	return func(yield func(op) bool) {
		var shifts revisionShifts
		for _, o := range script {
			shifts = append(shifts, revisionShift{then: o.revisionBefore, now: etcd.head})
			o.Req = shifts.translateRequest(o.Req)
			if !yield(o) {
				return
			}
		}
	}
}

// revisionShift is etcd's revision before one operation, in the earlier run and in this run.
type revisionShift struct{ then, now int64 }

// revisionShifts has an element for each operation up to the current one.
type revisionShifts []revisionShift

// translate returns this run's number for a revision of the earlier run. The revision of a removed write becomes the
// last revision before it. A future revision keeps its distance, and 0 and negative numbers stay.
func (s revisionShifts) translate(revision int64) int64 {
	next := slices.IndexFunc(s, func(x revisionShift) bool { return x.then >= revision })
	switch next {
	case -1:
		current := s[len(s)-1]
		return revision - current.then + current.now
	case 0:
		return min(revision, s[0].now)
	}

	writer := s[next-1]
	return min(revision-writer.then+writer.now, s[next].now)
}

// translateRequest returns a copy of a request with all its revisions translated.
func (s revisionShifts) translateRequest(request proto.Message) proto.Message {
	request = proto.Clone(request)
	_ = protorange.Range(request.ProtoReflect(), func(p protopath.Values) error { // the function never fails
		last := p.Index(-1)
		field := last.Step.FieldDescriptor()
		if field != nil && (field.Name() == "rev" || strings.HasSuffix(string(field.Name()), "revision")) {
			p.Index(-2).Value.Message().Set(field, protoreflect.ValueOfInt64(s.translate(last.Value.Int())))
		}
		return nil
	})
	return request
}
