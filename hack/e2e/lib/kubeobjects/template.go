// Package kubeobjects makes Pods, Lease objects and Events with the keys and in the encoding in which a kube-apiserver
// stores them, for benchmarks.
//
// A load generator shares its cores with the servers, so an object must be cheap. Each is a copy of an encoded template
// in which only the bytes of names, UIDs, addresses and times are replaced. The same arguments give the same object in
// every run.
package kubeobjects

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
)

// Kind is a type of object.
type Kind struct {
	// Prefix is the prefix of all keys. It ends with a slash.
	Prefix    string
	templates []template
}

// Object returns the key and the value of an object, both in buffer, whose content it replaces. serial identifies the
// object; keys differ for serials from 0 to 14 million. Values with another version differ in their times.
func (k *Kind) Object(buffer *[]byte, serial int, version int64) (key, value []byte) {
	t := &k.templates[serial%len(k.templates)]
	out := append((*buffer)[:0], t.encoded...)
	*buffer = out

	random := rand.NewPCG(uint64(serial), 0)
	for _, b := range t.blanks {
		first := out[b.offsets[0]:][:len(b.marker)]
		switch b.pattern {
		case suffixPattern:
			putSuffix(first, serial)
		case createdPattern:
			binary.PutUvarint(first, epoch+random.Uint64()%month)
		case changedPattern:
			binary.PutUvarint(first, epoch+month+(random.Uint64()%60+uint64(version))%month)
		default:
			expand(first, b.pattern, random)
		}

		for _, offset := range b.offsets[1:] {
			copy(out[offset:], first)
		}
	}

	return out[:t.keyBytes], out[t.keyBytes:]
}

// template is a key followed by its value, with the places that differ between objects.
type template struct {
	encoded  []byte
	keyBytes int
	blanks   []blank
}

// blank is a field that differs between objects.
type blank struct {
	pattern string // one of the three below, or an argument of expand
	marker  []byte // stands for the field in the encoded template, and has its length
	offsets []int  // of all copies of the marker
}

const (
	suffixPattern  = "suffix"  // the end of a generated name
	createdPattern = "created" // a time that is the same in all versions
	changedPattern = "changed" // a time that advances with the version
)

// Times are in seconds since 1970. All from epoch on have five bytes in protobuf.
const (
	epoch = 1_790_000_000
	month = 30 * 24 * 3600
)

// nameAlphabet has the characters with which Kubernetes generates names.
const nameAlphabet = "bcdfghjklmnpqrstvwxz2456789"

const uidPattern = "%%%%%%%%-%%%%-4%%%-a%%%-%%%%%%%%%%%%"

// putSuffix writes five characters that look random and differ for all serials below 27^5.
func putSuffix(out []byte, serial int) {
	const coprime = 8_868_113 // to the size of the alphabet
	n := serial * coprime
	for i := range out {
		out[i] = nameAlphabet[n%len(nameAlphabet)]
		n /= len(nameAlphabet)
	}
}

// expand copies the pattern to out, with a random digit for #, a hexadecimal digit for %, and a character of a name
// for *.
func expand(out []byte, pattern string, random rand.Source) {
	for i := range len(pattern) {
		switch pattern[i] {
		case '#':
			out[i] = byte('0' + random.Uint64()%10)
		case '%':
			out[i] = "0123456789abcdef"[random.Uint64()%16]
		case '*':
			out[i] = nameAlphabet[random.Uint64()%uint64(len(nameAlphabet))]
		default:
			out[i] = pattern[i]
		}
	}
}

// builder collects the blanks of one template, at most 60.
type builder struct {
	*rand.Rand
	blanks []blank
}

func newBuilder(seed int) *builder { return &builder{Rand: rand.New(rand.NewPCG(uint64(seed), 1))} }

// shared returns random text that all objects of the template have in common. See expand for the pattern.
func (b *builder) shared(pattern string) string {
	out := make([]byte, len(pattern))
	expand(out, pattern, b)
	return string(out)
}

// own returns the marker of random text that differs between objects. The pattern has at least five characters.
func (b *builder) own(pattern string) string { return b.text(pattern, len(pattern)) }

// suffix returns the marker of the five characters that make a name unique.
func (b *builder) suffix() string { return b.text(suffixPattern, 5) }

func (b *builder) text(pattern string, length int) string {
	marker := fmt.Sprintf("~%02d%s", len(b.blanks), strings.Repeat("~", length-3))
	b.blanks = append(b.blanks, blank{pattern: pattern, marker: []byte(marker)})
	return marker
}

// time returns the marker of a time. pattern is createdPattern or changedPattern.
func (b *builder) time(pattern string) metav1.Time {
	seconds := epoch + len(b.blanks)
	b.blanks = append(b.blanks, blank{pattern: pattern, marker: binary.AppendUvarint(nil, uint64(seconds))})
	return metav1.Unix(int64(seconds), 0)
}

// finish encodes the object and finds its blanks.
func (b *builder) finish(key string, object runtime.Object) template {
	out := bytes.NewBufferString(key)
	if err := protobuf.NewSerializer(nil, nil).Encode(object, out); err != nil {
		panic(fmt.Sprintf("encode %s: %v", key, err))
	}

	t := template{encoded: out.Bytes(), keyBytes: len(key)}
	for _, field := range b.blanks {
		for from := 0; ; {
			distance := bytes.Index(t.encoded[from:], field.marker)
			if distance < 0 {
				break
			}
			field.offsets = append(field.offsets, from+distance)
			from += distance + len(field.marker)
		}
		t.blanks = append(t.blanks, field)
	}

	return t
}
