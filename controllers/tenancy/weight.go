// Package tenancy keeps the objects of one namespace from using up the operator, which serves all of them.
//
//   - Weigh estimates the memory that JSON takes once it is decoded. Nothing beyond the limits is decoded: Guard
//     checks responses, and package watchcache what it holds.
//   - Budget shares the memory of the caches between namespaces.
//   - Workers shares the workers of a controller between namespaces.
package tenancy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	api "raftsman.dev/api/v1beta1"
)

// The limits of weight, in bytes.
const (
	// MaxSpec limits the spec of a custom resource. It admits about 3,500 environment variables, or 1 MiB of text.
	MaxSpec = 2 << 20
	// MaxObject limits any object. It leaves room for what Kubernetes adds to an object that is made from a spec, so
	// that the operator can read what it has written.
	MaxObject = 3 * MaxSpec
	// MaxList limits the objects of one list together: the Pods of 15 members with the largest spec.
	MaxList = 16 * MaxSpec
)

// The size of JSON says little about its memory. {"secret":{}} has 13 bytes, and takes 400 as unstructured content, so
// an object that the API server accepts can take more than 50 MB, and as much again for each copy. These weights are in
// bytes.
const (
	// byteWeight counts the text and its decoded copy.
	byteWeight = 2
	// valueWeight is an element of a list or an entry of a map, or an empty struct.
	valueWeight = 64
	// mapWeight is what a map with one entry needs beyond that: Go allocates eight entries at once.
	mapWeight = 288
)

// opaqueKey is the field of managedFields that Go's types keep as text.
const opaqueKey = "fieldsV1"

// ErrRefused means that the operator does not decode an object or a list, because it is too large or invalid, or
// because its namespace has too many.
var ErrRefused = errors.New("the operator refuses to read it")

// Weigh returns about the most memory that some JSON takes when it is decoded, in bytes.
func Weigh(text []byte) int64 {
	var s scale
	s.add(text)
	return s.weight
}

// TooLarge returns an ErrRefused for something whose weight exceeds a limit.
func TooLarge(what string, limit int64) error {
	return fmt.Errorf("%s needs more than %d MiB of memory, so %w: make it smaller, or delete it",
		what, limit>>20, ErrRefused)
}

// scale weighs JSON that arrives in chunks.
type scale struct {
	weight            int64
	inString, escaped bool
	// last is the latest byte outside strings, and key the beginning of the latest string.
	last byte
	key  []byte
	// opaque is the depth within the value of opaqueKey; 0 outside.
	opaque int
}

func (s *scale) add(text []byte) {
	s.weight += byteWeight * int64(len(text))
	for _, b := range text {
		switch {
		case s.escaped:
			s.escaped = false
		case b == '"':
			s.addQuote()
		case s.inString:
			s.escaped = b == '\\'
			if len(s.key) <= len(opaqueKey) {
				s.key = append(s.key, b)
			}
		default:
			s.addStructure(b)
			s.last = b
		}
	}
}

func (s *scale) addQuote() {
	s.inString = !s.inString
	if s.inString {
		s.key = s.key[:0]
	}
	if s.last == '{' && s.opaque == 0 { // the map is not empty
		s.weight += mapWeight
	}
	s.last = '"'
}

func (s *scale) addStructure(b byte) {
	beginsOpaque := s.last == ':' && string(s.key) == opaqueKey
	switch {
	case b == '{' && (s.opaque > 0 || beginsOpaque):
		s.opaque++
	case b == '}' && s.opaque > 0:
		s.opaque--
	case s.opaque == 0 && (b == '{' || b == '[' || b == ','):
		s.weight += valueWeight
	}
}

// Guard wraps a transport to the API server. Reading a response with the objects of a namespace fails with ErrRefused
// once it exceeds MaxObject or, for a list, MaxList. The requests must ask for JSON, or for metadata only.
func Guard(next http.RoundTripper) http.RoundTripper { return guard{next: next, limitOf: limitOf} }

// Limit wraps a transport like Guard, with one limit for all responses.
func Limit(next http.RoundTripper, limit int64) http.RoundTripper {
	return guard{next: next, limitOf: func(*http.Request) int64 { return limit }}
}

// limitOf returns the limit for the response to a request; 0 for none.
func limitOf(r *http.Request) int64 {
	_, rest, namespaced := strings.Cut(r.URL.Path, "/namespaces/")
	_, group, _ := strings.Cut(r.URL.Path, "/apis/")
	custom := strings.HasPrefix(group, api.GroupVersion().String()+"/")
	isList := r.Method == http.MethodGet && strings.Count(rest, "/") <= 1 // NAMESPACE/RESOURCE, without a name

	switch {
	case r.URL.Query().Has("watch"), !namespaced && !custom:
		return 0
	case isList:
		return MaxList
	}
	return MaxObject
}

type guard struct {
	next    http.RoundTripper
	limitOf func(*http.Request) int64
}

// RoundTrip implements http.RoundTripper.
func (g guard) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := g.next.RoundTrip(r)
	if limit := g.limitOf(r); err == nil && limit > 0 {
		response.Body = &guardedBody{
			ReadCloser: response.Body,
			path:       r.URL.Path,
			limit:      limit,
			binary:     strings.Contains(response.Header.Get("Content-Type"), "protobuf"),
		}
	}
	return response, err
}

type guardedBody struct {
	io.ReadCloser
	scale  scale
	path   string
	limit  int64
	binary bool
}

// Read implements io.Reader.
func (b *guardedBody) Read(into []byte) (int, error) {
	n, err := b.ReadCloser.Read(into)
	if b.binary {
		b.scale.weight += byteWeight * int64(n)
	} else {
		b.scale.add(into[:n])
	}

	if b.scale.weight > b.limit {
		return 0, TooLarge(b.path, b.limit)
	}
	return n, err
}
