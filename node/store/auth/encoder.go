package auth

import (
	"encoding/binary"
	"slices"
)

// Encoder encodes successive states, and encodes only the users and roles that differ from the previous state. The zero
// value is ready for use.
//
// After each change, the store needs the encoding of the whole state three times: to check its size, to hash it and to
// write it. Encoding thousands of unchanged users each time would take several times as long as the write.
type Encoder struct {
	// state is the last state that was encoded. The other fields belong to it.
	state   *State
	encoded []byte
	users   encodedList[User]
	roles   encodedList[Role]
}

// Encode returns what s.AppendTo appends. The result is valid until the next call of Encode or Apply.
func (e *Encoder) Encode(s *State) []byte {
	if s == e.state {
		return e.encoded
	}

	e.state = s
	// The previous encoding serves as scratch space, because one role can be almost as large.
	e.users.update(s.users, sameUser, appendUser, e.encoded)
	e.roles.update(s.roles, sameRole, appendRole, e.encoded)

	e.encoded = s.appendHeader(e.encoded[:0])
	e.encoded = e.users.appendTo(e.encoded)
	e.encoded = e.roles.appendTo(e.encoded)
	return e.encoded
}

// encodedList is a list together with the encodings of its entries.
type encodedList[T any] struct {
	entries []T
	// bytes holds the concatenated encodings, and sizes holds the length of each.
	bytes []byte
	sizes []int
}

// update replaces the list with entries. It keeps the encodings of the head and the tail that both lists have in
// common. For example, from [a b c d] to [a x y d], it encodes only x and y. It overwrites scratch.
func (l *encodedList[T]) update(
	entries []T, same func(a, b *T) bool, appendOne func([]byte, T) []byte, scratch []byte,
) {
	old := l.entries
	l.entries = entries

	// Equal addresses mean that the two states share the list.
	isKept := func(before, now int) bool { return &old[before] == &entries[now] || same(&old[before], &entries[now]) }
	shorter := min(len(old), len(entries))
	head, headBytes := 0, 0
	for head < shorter && isKept(head, head) {
		headBytes += l.sizes[head]
		head++
	}
	tail, tailBytes := 0, 0
	for head+tail < shorter && isKept(len(old)-1-tail, len(entries)-1-tail) {
		tailBytes += l.sizes[len(old)-1-tail]
		tail++
	}

	bytes := scratch[:0]
	var sizes []int
	for _, entry := range entries[head : len(entries)-tail] {
		before := len(bytes)
		bytes = appendOne(bytes, entry)
		sizes = append(sizes, len(bytes)-before)
	}

	l.bytes = slices.Replace(l.bytes, headBytes, len(l.bytes)-tailBytes, bytes...)
	l.sizes = slices.Replace(l.sizes, head, len(old)-tail, sizes...)
}

// appendTo appends the same bytes as appendList.
func (l *encodedList[T]) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(l.entries)))
	return append(b, l.bytes...)
}
