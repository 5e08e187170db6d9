package kv

import (
	"errors"
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// The checks of the fixed limits (package limit). The work of a transaction is counted in work.go, and leases in
// lease_counts.go.

// ImportCheck checks the data of another store against the fixed limits, so that an import can be refused before it
// begins. The zero value is empty.
type ImportCheck struct {
	longKeys  int
	firstLong error
}

// AddKey counts a key that the import would write, also one of its history.
func (c *ImportCheck) AddKey(key []byte) {
	err := command.CheckStoredKey(key)
	if err == nil {
		return
	}

	c.longKeys++
	if c.firstLong == nil {
		c.firstLong = err
	}
}

// ForgetLongKeys undoes AddKey, for an import that leaves out the keys that are too long.
func (c *ImportCheck) ForgetLongKeys() { c.longKeys = 0 }

// Check returns nil if the data, with that many leases, is within the limits. Otherwise the error has a line for each
// limit that is exceeded, and matches its error.
func (c *ImportCheck) Check(leases int) error {
	var all []error
	if c.longKeys > 0 {
		all = append(all, fmt.Errorf("versions of keys that are too long: %d; %w", c.longKeys, c.firstLong))
	}
	if leases > limit.MaxLeases {
		all = append(all, fmt.Errorf("there are %d leases: %w", leases, limit.ErrLeases.At(limit.MaxLeases)))
	}
	return errors.Join(all...)
}
