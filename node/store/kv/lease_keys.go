package kv

import (
	"encoding/binary"
	"iter"
)

// leaseWithKeys is a lease of the newest state with its attached keys.
type leaseWithKeys struct {
	Lease
	keys keySet
}

// attach attaches a key to a lease if present is true, and detaches it otherwise. Keys of leases that do not exist are
// ignored.
func attach(leases map[int64]leaseWithKeys, id int64, key []byte, present bool) {
	l, ok := leases[id]
	if !ok {
		return
	}
	if present {
		l.keys.add(string(key))
	} else {
		l.keys.remove(string(key))
	}
	leases[id] = l
}

// keySet is a set of keys. Most leases have few keys. These are packed into one string, so that the garbage collector
// has little work with 100,000 leases.
type keySet struct {
	few     string              // each key after its length (4 bytes, big-endian)
	many    map[string]struct{} // nil while the keys are in few
	removal int                 // about how many bytes of memory the deletion of all keys takes
}

// maxPacked is the maximum size of the packed keys, in bytes.
const maxPacked = 512

// all returns the keys, in no particular order.
func (s *keySet) all() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := s.few; rest != ""; {
			end := packedEnd(rest)
			if !yield(rest[packedLength:end]) {
				return
			}
			rest = rest[end:]
		}
		for key := range s.many {
			if !yield(key) {
				return
			}
		}
	}
}

// packedLength is the size of a packed key's length, in bytes.
const packedLength = 4

// packedEnd returns the end of the first packed key.
func packedEnd(keys string) int {
	return packedLength + int(keys[0])<<24 + int(keys[1])<<16 + int(keys[2])<<8 + int(keys[3])
}

// packed returns a key after its length.
func packed(key string) string {
	b := make([]byte, 0, packedLength+len(key))
	b = binary.BigEndian.AppendUint32(b, uint32(len(key)))
	return string(append(b, key...))
}

func (s *keySet) has(key string) bool {
	if s.many != nil {
		_, present := s.many[key]
		return present
	}
	for k := range s.all() {
		if k == key {
			return true
		}
	}
	return false
}

func (s *keySet) add(key string) {
	if s.has(key) {
		return
	}

	s.removal += removalBytes(len(key))
	if s.many == nil && len(s.few)+packedLength+len(key) <= maxPacked {
		s.few += packed(key)
		return
	}

	if s.many == nil {
		many := map[string]struct{}{}
		for k := range s.all() {
			many[k] = struct{}{}
		}
		s.few, s.many = "", many
	}

	s.many[key] = struct{}{}
}

func (s *keySet) remove(key string) {
	if !s.has(key) {
		return
	}

	s.removal -= removalBytes(len(key))
	delete(s.many, key)
	for at := 0; at < len(s.few); {
		end := at + packedEnd(s.few[at:])
		if s.few[at+packedLength:end] == key {
			s.few = s.few[:at] + s.few[end:]
			return
		}
		at = end
	}
}
