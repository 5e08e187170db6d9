package nodetest

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestPortsAreReserved checks that a port stays reserved even while nothing listens on it, as when a member is stopped.
func TestPortsAreReserved(t *testing.T) {
	if address := FreeAddress(t); reserve(t, address) {
		t.Errorf("%s was reserved twice", address)
	}
}

// TestCopyKeepsZeros checks that a sparse copy has the same content as the original, including leading and trailing
// zeros.
func TestCopyKeepsZeros(t *testing.T) {
	zeros := make([]byte, 200_000)
	want := slices.Concat(zeros, []byte("data"), zeros)
	dir := t.TempDir()
	NoError(t, os.Mkdir(filepath.Join(dir, "log"), 0o700))
	WriteFile(t, filepath.Join(dir, "log", "segment"), want)

	got, err := os.ReadFile(filepath.Join(CopyDir(t, dir), "log", "segment"))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("the copy differs: %d bytes of %d, %v", len(got), len(want), err)
	}
}
