package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// op is one request of a sequence.
type op struct {
	// Member is the member that receives the request. A stream stays with the member on which it was opened.
	Member int
	// User is the caller. The request has the token of the user's last login, an invalid token if there was none, and
	// no token if User is empty. A stream keeps the token with which it was opened.
	User string
	// Kind is the name of the request in kinds.
	Kind string
	// Stream is the number of the watch stream, for Watch, PauseWatch and CloseWatch.
	Stream int
	// Count is the number of keys, leases or seconds for the bulkKinds.
	Count int
	// Pad is the length in bytes to which the first value is padded when the request is sent.
	Pad int
	Req proto.Message

	// revisionBefore is etcd's revision before the operation was last played. It is not part of a script's text.
	revisionBefore int64
}

// String returns the line of the op in a script.
func (o op) String() string {
	name := o.Kind
	if o.Stream != 0 {
		name += fmt.Sprintf("/%d", o.Stream)
	}
	if o.Count != 0 {
		name += fmt.Sprintf("*%d", o.Count)
	}
	if o.Pad != 0 {
		name += fmt.Sprintf("+%d", o.Pad)
	}

	to := fmt.Sprintf("m%d", o.Member)
	if o.User != "" {
		to += "@" + o.User
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", to, name, oneLine(o.Req)))
}

// spaces matches the spaces after a colon or another space. It also matches quoted strings, whose spaces must remain.
var spaces = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[: ] +`)

// oneLine returns the message as text on one line. The encoder varies its whitespace deliberately, so it is normalized.
func oneLine(m proto.Message) string {
	text := spaces.ReplaceAllStringFunc(prototext.MarshalOptions{}.Format(m), func(match string) string {
		if match[0] == '"' {
			return match
		}
		return match[:1]
	})
	return strings.TrimSpace(text)
}

// line matches a line of a script.
var line = regexp.MustCompile(`^m(\d)(?:@(\w+))? ([A-Za-z]+)(?:/(\d+))?(?:\*(\d+))?(?:\+(\d+))?(?: (.*))?$`)

func parseOp(text string) (op, error) {
	m := line.FindStringSubmatch(text)
	if m == nil {
		return op{}, fmt.Errorf("invalid request %q: see the format in doc.go", text)
	}

	k, ok := kinds()[m[3]]
	if !ok {
		return op{}, fmt.Errorf("unknown request %s", m[3])
	}

	o := op{User: m[2], Kind: m[3], Req: k.request.ProtoReflect().New().Interface()}
	o.Member, _ = strconv.Atoi(m[1])
	o.Stream, _ = strconv.Atoi(m[4])
	o.Count, _ = strconv.Atoi(m[5])
	o.Pad, _ = strconv.Atoi(m[6])
	return o, prototext.Unmarshal([]byte(m[7]), o.Req)
}

// freshMark is the line of a script that needs fresh stores, because it depends on revisions or compactions.
const freshMark = "# Fresh stores."

// loadScript reads a script from a file. Lines that begin with # are comments.
func loadScript(name string) ([]op, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}

	return parseScript(name, string(text))
}

func parseScript(name, text string) ([]op, error) {
	var all []op
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		o, err := parseOp(line)
		if err != nil {
			return nil, fmt.Errorf("%s: line %d: %w", name, i+1, err)
		}
		all = append(all, o)
	}

	return all, nil
}

// padded returns the request to send, with padding.
func (o op) padded() proto.Message {
	if o.Pad == 0 {
		return o.Req
	}

	m := proto.Clone(o.Req)
	fill := []byte(strings.Repeat("x", o.Pad))
	switch r := m.(type) {
	case *pb.PutRequest:
		r.Value = fill
	case *pb.RangeRequest:
		r.Key = fill
	case *pb.DeleteRangeRequest:
		r.Key = fill
	case *pb.TxnRequest:
		for _, x := range r.GetSuccess() {
			if p := x.GetRequestPut(); p != nil {
				p.Value = fill
				break
			}
		}
	}

	return m
}
