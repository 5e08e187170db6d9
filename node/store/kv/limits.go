package kv

import (
	"errors"
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// ImportCheck checks data from another store against the fixed limits in package limit, so that an import can be
// rejected before it starts. The zero value is ready for use.
type ImportCheck struct {
	longKeys  int
	firstLong error
}

// AddKey checks a key that the import would write, including keys that appear only in the history.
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

// ForgetLongKeys discards the violations that AddKey has found, for an import that skips overlong keys.
func (c *ImportCheck) ForgetLongKeys() { c.longKeys = 0 }

// Check returns nil if the added keys and the given number of leases are within the limits. Otherwise the error has one
// line for each exceeded limit, and matches that limit's error.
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
