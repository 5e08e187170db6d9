package main

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/nodetest"
)

// maxTxnOps is the default limit for the number of operations in a transaction.
const maxTxnOps = 128

var errKilled = errors.New("killed")

// revertModel is a randomized test of `raftsman revert`. The command must return the keys under a prefix to an old
// state, without undoing any write that was made after its plan, even if it is killed and resumed.
//
// The test writes a random history to a real cluster, and mirrors it in maps. It then runs the command, and injects
// concurrent writes, timeouts and kills between the command's requests. Each request is atomic, so this covers
// everything that other clients can do, and is reproducible from the seed. Finally, checkResult compares the cluster
// and the output with what the maps predict.
type revertModel struct {
	revertStore
	random *rand.Rand
	// lease is attached to some of the keys. The command must skip those keys.
	lease       int64
	prefix      string
	keys        []string // includes keys just outside the prefix
	deletedOnly bool

	// written is the state that results from the test's own writes, as if there were no revert. old is a copy of it at
	// the revision to revert to, and base is a copy from when the command made its plan.
	written, old, base map[string]keyContent

	// writtenSinceBase is the set of keys that the test has written after the plan. These writes must survive.
	writtenSinceBase map[string]bool
	// hadOldContent is the set of keys that have had their old content at some point after the plan, through a write by
	// either the command or the test. The command may count such a key as reverted.
	hadOldContent map[string]bool

	out       strings.Builder
	steps     int          // the number of requests in the current run
	killAfter int          // the request at which the current run is killed
	delayed   func() error // executes a transaction that timed out but may still be applied
}

// revertRandomHistories runs the model once for each seed.
func revertRandomHistories(s revertStore) {
	lease, err := pb.NewLeaseClient(s.conn).LeaseGrant(s.Context(), &pb.LeaseGrantRequest{TTL: 3600})
	nodetest.NoError(s, err)

	for _, seed := range seeds.Of(s, 300) {
		s.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &revertModel{
				revertStore:      revertStore{T: t, conn: s.conn},
				random:           rand.New(rand.NewPCG(seed, 0)),
				lease:            lease.ID,
				written:          map[string]keyContent{},
				writtenSinceBase: map[string]bool{},
				hadOldContent:    map[string]bool{},
			}
			m.intercept = m.step
			flags := m.makeHistory()
			code := m.revertUntilDone(flags)
			m.checkResult(code)
		})
	}
}

func (m *revertModel) oneIn(n int) bool { return m.random.IntN(n) == 0 }

// makeHistory writes a random history, and returns the flags that revert to a revision in the middle of it.
func (m *revertModel) makeHistory() (flags string) {
	m.deleteAll()
	m.deletedOnly = m.oneIn(4)

	// Include prefixes that end in 0xff, whose range end is a special case, and keys at both edges of the range. With
	// 400 keys, the command needs several pages and transactions.
	m.prefix = []string{"p/", "p\xff", "\xff\xff"}[m.random.IntN(3)]
	m.keys = []string{"p", "p0", "q", "\xff", m.prefix, m.prefix + "\x00", m.prefix + "\xff"}
	for i := range []int{3, 10, 40, 400}[m.random.IntN(4)] {
		m.keys = append(m.keys, fmt.Sprint(m.prefix, i))
	}

	var revision int64
	for range 1 + m.random.IntN(8) {
		revision = m.writeRandomKeys(maxTxnOps)
	}
	m.old = maps.Clone(m.written)
	for range 1 + m.random.IntN(8) {
		m.writeRandomKeys(maxTxnOps)
	}
	return fmt.Sprintf("-y --prefix %s --to-revision %d --deleted-only=%v", m.prefix, revision, m.deletedOnly)
}

// writeRandomKeys puts or deletes up to most random keys in one transaction, and records the writes in the model.
func (m *revertModel) writeRandomKeys(most int) (revision int64) {
	var ops []*pb.RequestOp
	count := 1 + m.random.IntN(min(most, len(m.keys)))

	for _, i := range m.random.Perm(len(m.keys))[:count] {
		key := m.keys[i]
		content := keyContent{exists: true, value: strings.Repeat("v", m.random.IntN(4))}
		op := nodetest.OpPut(key, content.value)

		// Do not delete a key that was missing in base. As documented, revert cannot detect that such a key was created
		// and deleted again.
		mayDelete := m.base == nil || m.base[key].exists
		switch {
		case mayDelete && m.oneIn(3):
			content, op = keyContent{}, nodetest.OpDelete(key, "")
		case m.oneIn(8):
			content.lease = m.lease
			op.GetRequestPut().Lease = m.lease
		}

		ops = append(ops, op)
		m.written[key] = content
		m.writtenSinceBase[key] = true
		m.hadOldContent[key] = m.hadOldContent[key] || content == m.old[key]
	}
	return m.write(ops...)
}

// revertUntilDone runs the command until a run finishes without being killed, and returns that run's exit code. After a
// kill, it resumes with the --keep-after flag that the command printed, if any.
func (m *revertModel) revertUntilDone(flags string) int {
	resume := ""
	for run := 1; ; run++ {
		// Without --keep-after, the command makes a new plan from the current state.
		if resume == "" {
			m.base = maps.Clone(m.written)
			clear(m.writtenSinceBase)
			clear(m.hadOldContent)
		}

		m.out.Reset()
		m.steps = 0

		// Allow more requests in each run, so that some run eventually finishes.
		m.killAfter = 1 + m.random.IntN(50*run)
		code := m.revert(&m.out, flags+" "+resume)
		if m.steps < m.killAfter {
			return code
		}

		if printed := regexp.MustCompile(`--keep-after \d+`).FindString(m.out.String()); printed != "" {
			resume = printed
		}
	}
}

// step intercepts one request from the command. It may write other keys first, and may inject a fault.
func (m *revertModel) step(request any, send func() error) error {
	m.steps++
	txn, isWrite := request.(*pb.TxnRequest)
	if isWrite {
		if !strings.Contains(m.out.String(), "the state before this revert") {
			m.Fatal("the command wrote before it printed the revision that undoes the revert")
		}
		send = m.recordingWrites(txn, send)
	}

	// Act as another client. Do that most often just before a write, whose compare must then fail.
	hasBase := m.steps > 1 // the first request determines the base revision
	if hasBase && (m.oneIn(12) || (isWrite && m.oneIn(3))) {
		m.writeRandomKeys(2)
	}

	// A transaction that timed out earlier may take effect now.
	if m.delayed != nil && m.oneIn(4) {
		nodetest.NoError(m, m.delayed())
		m.delayed = nil
	}

	// A kill is simulated by failing this request and all later ones. A timeout makes the command retry.
	var fault error
	switch {
	case m.steps >= m.killAfter:
		fault = errKilled
	case hasBase && m.oneIn(100): // any request
		fault = rpctypes.ErrGRPCTimeout
	case isWrite && m.steps < 80 && m.oneIn(6): // writes more often, but only early, because retries are slow
		fault = rpctypes.ErrGRPCTimeout
	default:
		return send()
	}

	// The failed request is either executed anyway, or, if it is a write, may be executed later.
	if m.oneIn(2) {
		nodetest.NoError(m, send())
	} else if isWrite {
		m.delayed = m.recordingWrites(txn, func() error {
			_, err := pb.NewKVClient(m.conn).Txn(m.Context(), txn)
			return err
		})
	}
	return fault
}

// recordingWrites checks that txn writes only planned keys. It returns a wrapper around send that adds those keys to
// hadOldContent if the transaction takes effect.
func (m *revertModel) recordingWrites(txn *pb.TxnRequest, send func() error) func() error {
	var keys []string
	for _, op := range txn.Success {
		key := string(op.GetRequestPut().GetKey()) + string(op.GetRequestDeleteRange().GetKey())
		if !m.isPlanned(key) {
			m.Fatalf("the command writes %q, want only keys in the plan", key)
		}
		keys = append(keys, key)
	}

	return func() error {
		before := m.revision()
		err := send()
		if m.revision() > before {
			for _, key := range keys {
				m.hadOldContent[key] = true
			}
		}
		return err
	}
}

// differs reports whether the command must either revert the key or report it as skipped.
func (m *revertModel) differs(key string) bool {
	excluded := m.deletedOnly && m.base[key].exists
	return strings.HasPrefix(key, m.prefix) && m.old[key] != m.base[key] && !excluded
}

// isPlanned reports whether the command's plan must include a write to the key.
func (m *revertModel) isPlanned(key string) bool {
	return m.differs(key) && m.old[key].lease == 0 && m.base[key].lease == 0
}

// checkResult verifies that every write made after the plan has survived, and that every key that differs was either
// reverted or reported as skipped.
func (m *revertModel) checkResult(code int) {
	want := maps.Clone(m.written)
	wantCode := exitOK

	for _, key := range m.keys {
		// A planned key has its old content, unless the test has written it since. All other keys are as the test left
		// them.
		if m.isPlanned(key) && !m.writtenSinceBase[key] {
			want[key] = m.old[key]
		}

		// A key that differs may be skipped for two reasons: a later write, or a lease, which keeps it out of the plan.
		reportedAsSkipped := strings.Contains(m.out.String(), fmt.Sprintf("skipped %q", key))
		maySkip := m.writtenSinceBase[key] || !m.isPlanned(key)
		switch {
		case reportedAsSkipped && m.differs(key) && maySkip:
			wantCode = exitSkipped
		case reportedAsSkipped:
			m.Errorf("%q was skipped, want a skip only for a differing key with a lease or a later write", key)
		case m.differs(key) && !m.hadOldContent[key]:
			m.Errorf("%q differs, but was neither reverted nor reported as skipped", key)
		}
	}

	if code != wantCode {
		m.Errorf("exit code %d, want %d:\n%s", code, wantCode, &m.out)
	}
	m.requireContents(want)
}
