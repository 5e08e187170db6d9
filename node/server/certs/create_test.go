package certs

import (
	"path/filepath"
	"testing"
	"time"
)

// TestCreateChecksHosts checks that Create rejects a host that no client could ever match.
func TestCreateChecksHosts(t *testing.T) {
	for host, valid := range map[string]bool{
		"a.example":   true,
		"*.a.example": true,
		"127.0.0.1":   true,
		"::1":         true,
		"":            false,
		" a":          false,
		"a:2379":      false,
		"https://a":   false,
	} {
		err := Create(filepath.Join(t.TempDir(), "certs"), "test", []string{host}, time.Now(), time.Hour)
		if (err == nil) != valid {
			t.Errorf("Create with host %q: error = %v, want valid = %v", host, err, valid)
		}
	}
}
