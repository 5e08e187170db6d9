package listen_test

import (
	"testing"

	"raftsman.dev/node/nodetest"
)

// TestMain lets tests start a member in a child process.
func TestMain(m *testing.M) { nodetest.Main(m) }
