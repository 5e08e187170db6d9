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
		t.Errorf("reserve(%s) succeeded a second time, want it to fail", address)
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
	NoError(t, err)
	if !bytes.Equal(got, want) {
		t.Errorf("the copy (%d bytes) differs from the original (%d bytes)", len(got), len(want))
	}
}
