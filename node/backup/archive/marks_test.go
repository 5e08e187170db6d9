package archive

import (
	"fmt"
	"runtime"
	"testing"

	"raftsman.dev/node/store/auth"
)

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestMarksHoldFewEarlierUsers: an administrator adds one user in each second, so each mark has its own list of users.
func TestMarksHoldFewEarlierUsers(t *testing.T) {
	const seconds = 1500

	var log markLog
	users := auth.New()
	before := liveHeapBytes()
	for second := range int64(seconds) {
		var err error
		users, err = users.Apply(&auth.Change{Op: auth.AddUser, User: fmt.Sprint("user-", second), NoPassword: true})
		if err != nil {
			t.Fatal(err)
		}
		log.add(mark{time: second, auth: users})
	}

	if got, want := liveHeapBytes()-before, int64(2*maxEarlierAuthBytes); got > want {
		t.Errorf("the marks hold %d bytes, want at most %d", got, want)
	}
	if got, want := len(log.from(0)), 20; got < want {
		t.Errorf("the log has %d marks, want at least %d", got, want)
	}

	// Without further changes, the marks cover the usual time again.
	for second := range int64(2 * maxMarks) {
		log.add(mark{time: seconds + second, auth: users})
	}
	if got := len(log.from(0)); got != maxMarks {
		t.Errorf("the log has %d marks, want %d", got, maxMarks)
	}
}
