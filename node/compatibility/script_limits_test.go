package compatibility

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/klauspost/compress/s2"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// The compatibility test records a log of commands with their results, and checks that later releases produce the same
// results. The methods in this file generate the commands that test limits. They contain no expectations, because the
// recorder stores whatever results the release produces.
//
// Each limit is approached from both sides, so that a build that counts differently produces different results.
// addAtLimit searches for the exact value of the given limit at which a command starts to succeed. keep(key) is a put
// that keeps the key's current value (IgnoreValue), and filler(n) is a string of n bytes.

// work covers the limits on a transaction's work (the cost of its scans) and on its response size.
func (s *script) work() {
	const compacted = 4 // the revision that deletes "d"

	// Besides the keys in fill, the scans meet two deleted keys: "d" before the compaction, and "e" after it.
	fill := txn(put("a", "1"), put("b", filler(100_000)), put("c", "3"), put(filler(1000), ""))
	s.add("keys with a history", fill, txn(put("d", ""), put("e", "")), txn(remove("d", "")), compact(compacted),
		txn(remove("e", "")), fill)

	work := &s.limits.Work
	all := getWith("a", "z", command.RangeRequest{KeysOnly: true})
	count := getWith("a", "z", command.RangeRequest{CountOnly: true})
	page := getWith("a", "z", command.RangeRequest{Limit: 1})
	past := command.RangeRequest{Revision: compacted, KeysOnly: true}
	byValue := command.RangeRequest{Target: command.SortByValue, Order: command.SortAscend, Limit: 1}
	// A pass is one scan of a key range. FreePass exempts the first two passes and all deleted ranges from the work
	// limit, so several cases scan four times.
	for _, freePass := range []bool{false, true} {
		s.limits.FreePass = freePass
		s.addAtLimit("work of a scan", work, txn(all))
		s.addAtLimit("work of four passes", work, txn(all, all, all, all))
		s.addAtLimit("work of four counts", work, txn(count, count, count, count))
		s.addAtLimit("work of four pages after a put", work, txn(put("c", "3"), page, page, page, page))
		s.addAtLimit("work of a scan of the past", work, txn(getWith("a", "z", past)))
		s.addAtLimit("work of single keys of the past", work, txn(all, all, getWith("d", "", past)))
		s.addAtLimit("work of sorting by value", work, txn(getWith("a", "z", byValue)))
		s.addAtLimit("work of a compare", work, when(command.Compare{Key: []byte("b"), Target: command.CompareValue}))
		s.addAtLimit("work of a kept value", work, txn(keep("b")))
		s.addAtLimit("work of deletions", work, txn(remove("b", "c"), remove("a", "z")))
		s.add("fill again", fill)
	}
	s.limits = command.Limits{}

	size := &s.limits.ResponseBytes
	last := command.RangeRequest{Order: command.SortDescend, Limit: 1}
	s.addAtLimit("size of a range", size, txn(get("a", "z")))
	s.addAtLimit("size of keys only", size, txn(getWith("a", "z", past)))
	s.addAtLimit("size with a large value that is dropped again", size, txn(getWith("a", "d", last)))
	s.addAtLimit("size while sorting by value", size, txn(getWith("b", "d", byValue)))
	s.addAtLimit("size of previous versions", size,
		txn(putWith("a", command.PutRequest{PrevKV: true}), removeWithPrev("b", "z")))
}

// sizes covers the fixed limits on the size and structure of a command.
func (s *script) sizes() {
	// Package command does not export these limits.
	const (
		maxNesting   = 256
		maxListed    = 1 << 16
		maxExpansion = 16
	)

	s.add("values to keep", txn(put("a", "1"), put("b0", ""), put("b1", "1"), put("c", filler(limit.KeptBytes))))
	// The index beyond is added to each limit, so the first iteration reaches the limit and the second exceeds it by 1.
	for beyond, where := range []string{" at the limit", " beyond the limit"} {
		bound := filler(limit.BoundBytes + beyond)
		s.add("a key"+where, txn(put(filler(limit.KeyBytes+beyond), "")))
		s.add("a bound"+where, txn(get("x", bound)), txn(remove(bound, "")), when(command.Compare{Key: []byte(bound)}))
		// The first kept value is free, and "c" fills the limit. The empty "b0" still fits, but "b1" does not.
		s.add("kept values"+where, txn(keep("a"), keep(fmt.Sprint("b", beyond)), keep("c")))
		s.add("a list"+where, revoke(make([]int64, maxListed+beyond)...))

		many := txn(get("a", ""))
		many.Txn.Failure = slices.Repeat([]command.Op{get("a", "")}, limit.Operations-1+beyond)
		s.add("operations"+where, many)

		deep := txn()
		for range maxNesting + beyond {
			deep = txn(nested(deep))
		}
		s.add("nesting"+where, deep)

		fmt.Fprintf(&s.text, "# the expansion of a compressed value%s\n", where)
		s.addEncoded(s.encodeExpanding(maxExpansion, beyond))
	}
}

// encodeExpanding returns an encoded put with a compressed value. The value's uncompressed size is exactly factor times
// its compressed size, plus more bytes. The encoder never exceeds the permitted ratio, so this function compresses the
// value itself, and then sets the flag in the encoded bytes.
func (s *script) encodeExpanding(factor, more int) []byte {
	const key, flagCompressed = "expanding", 8
	for size := range 10_000 {
		value := noise(64) + filler(size)
		block := s2.Encode(nil, []byte(value))
		if len(value) == factor*len(block)+more {
			encoded := s.encode(txn(put(key, string(block))))
			encoded[bytes.Index(encoded, []byte(key))-2] = flagCompressed // the flags precede the key's length
			return encoded
		}
	}
	s.t.Fatal("no value has that expansion")
	return nil
}

// userLimits covers the size limits for users, roles and permissions.
func (s *script) userLimits() {
	s.add("a role", change(auth.AddRole, "", "r"))
	for beyond, where := range []string{" at the limit", " beyond the limit"} {
		name := filler(limit.NameBytes + beyond)
		s.add("names and a hash"+where, change(auth.AddUser, name, ""), change(auth.AddRole, "", name),
			password(auth.AddUser, fmt.Sprint("u", beyond), name))
		s.add("a permission"+where, permit("r", auth.Read, "a", filler(limit.BoundBytes+beyond)))
	}

	tooLarge := sort.Search(limit.AuthBytes, func(size int) bool { return !s.accepts(manageBytes(size)) })
	s.add("all users and roles beyond the limit, and at it", manageBytes(tooLarge), manageBytes(tooLarge-1))
}

// manageBytes returns an auth change that adds a role whose permission keys contain size bytes of padding in total.
func manageBytes(size int) command.Command {
	const each = 8000
	role := auth.Role{Name: "m:a"}
	for i := 0; i*each < size; i++ {
		key := fmt.Sprintf("%03d", i) + filler(min(each, size-i*each))
		role.Permissions = append(role.Permissions, auth.Permission{Access: auth.Read, Key: key})
	}
	return manage(auth.Managed{Roles: []auth.Role{role}})
}
