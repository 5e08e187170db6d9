package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
)

// matrix counts the outcomes of each kind of request. remarks are deviations that do not count as differences.
type matrix struct {
	mu      sync.Mutex
	cells   map[cell]int
	remarks map[string]int
	ops     int
}

// cell is one outcome, the column, of one kind of request, the row.
type cell struct{ row, column string }

func (c cell) compare(other cell) int {
	return cmp.Or(cmp.Compare(c.row, other.row), cmp.Compare(c.column, other.column))
}

func newMatrix() *matrix {
	return &matrix{cells: map[cell]int{}, remarks: map[string]int{}}
}

func (m *matrix) remark(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remarks[numbers.ReplaceAllString(text, "N")]++
}

// total returns the number of counted operations.
func (m *matrix) total() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ops
}

// numbers matches the numbers that are replaced in the texts of outcomes and remarks.
var numbers = regexp.MustCompile(`[0-9]{2,}`)

func (m *matrix) count(o op, got outcome) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cells[cellOf(o, got)]++
	m.ops++
}

func cellOf(o op, got outcome) cell {
	c := cell{o.Kind, "ok"}
	if got.code != codes.OK {
		c.column = fmt.Sprintf("%s: %s", got.code, numbers.ReplaceAllString(got.text, "N"))
		return c
	}

	switch r := got.resp.(type) {
	case *pb.LeaseKeepAliveResponse:
		if r.GetTTL() == 0 {
			c.column = "no such lease (TTL 0)"
		}
	case *pb.LeaseTimeToLiveResponse:
		if r.GetTTL() < 0 {
			c.column = "no such lease (TTL -1)"
		}
	case *pb.TxnResponse:
		if !r.GetSucceeded() {
			c.column = "ok, compares failed"
		}
	}

	if q, ok := o.Req.(*pb.WatchRequest); ok && o.Kind == "Watch" {
		return watchCell(q, got)
	}
	return c
}

func watchCell(q *pb.WatchRequest, got outcome) cell {
	r, _ := got.resp.(*pb.WatchResponse)
	c := cell{"Watch progress", "ok"}
	switch {
	case q.GetCreateRequest() != nil:
		c.row = "Watch create"
		if r.GetCanceled() {
			c.column = r.GetCancelReason()
		} else if r.GetCompactRevision() != 0 {
			c.column = "canceled: compacted"
		}
	case q.GetCancelRequest() != nil:
		c.row = "Watch cancel"
		if r == nil {
			c.column = "no such watcher (no response)"
		}
	case r == nil:
		c.column = "not possible now (no response)"
	}

	return c
}

// atLeast is how often each reachable outcome must occur in a full run, which has fullRun operations.
const (
	atLeast = 10
	fullRun = 100_000
)

// print writes the matrix and reports whether each reachable outcome occurred often enough.
func (m *matrix) print(w io.Writer) bool {
	required := reachable()
	for row, columns := range required {
		for _, column := range columns {
			m.cells[cell{row, column}] += 0
		}
	}

	enough, row := true, ""
	for _, c := range slices.SortedFunc(maps.Keys(m.cells), cell.compare) {
		if c.row != row {
			row = c.row
			fmt.Fprintln(w, row)
		}
		n, note := m.cells[c], ""
		if n < atLeast && slices.Contains(required[c.row], c.column) {
			enough, note = false, "   <- too few"
		}
		fmt.Fprintf(w, "  %8d  %s%s\n", n, c.column, note)
	}

	for _, text := range slices.Sorted(maps.Keys(m.remarks)) {
		fmt.Fprintf(w, "remark, %d times: %s\n", m.remarks[text], text)
	}
	return enough
}

// reachable returns the outcomes that must occur in a full run, by the kind of request.
func reachable() map[string][]string {
	const (
		emptyKey  = "InvalidArgument: etcdserver: key is not provided"
		noKey     = "InvalidArgument: etcdserver: key not found"
		value     = "InvalidArgument: etcdserver: value is provided"
		lease     = "InvalidArgument: etcdserver: lease is provided"
		tooMany   = "InvalidArgument: etcdserver: too many operations in txn request"
		duplicate = "InvalidArgument: etcdserver: duplicate key given in txn request"
		sort      = "InvalidArgument: etcdserver: invalid sort option"
		compacted = "OutOfRange: etcdserver: mvcc: required revision has been compacted"
		future    = "OutOfRange: etcdserver: mvcc: required revision is a future revision"
		large     = "InvalidArgument: etcdserver: request is too large"
		frame     = "ResourceExhausted: grpc: received message larger than max (N vs. N)"
		noLease   = "NotFound: etcdserver: requested lease not found"
	)
	all := withAuthOutcomes(map[string][]string{
		"Range": {"ok", emptyKey, sort, compacted, future},
		"RangeStream": {
			"ok", emptyKey, sort, compacted, future,
			"Unimplemented: RangeStream does not support custom sort orders",
			"Unimplemented: RangeStream does not support revision filters",
		},
		"Put":         {"ok", emptyKey, noKey, value, lease, large, frame, noLease},
		"DeleteRange": {"ok", emptyKey, large},
		"Txn": {
			"ok", "ok, compares failed", emptyKey, noKey, value, lease, tooMany, duplicate, sort, compacted, future,
			large, noLease,
		},
		"Compact": {"ok", compacted, future},
		"Watch create": {
			"ok", "canceled: compacted", "etcdserver: mvcc: required revision has been compacted",
			"mvcc: duplicate watch ID provided on the WatchStream", "mvcc: watcher range is empty",
		},
		"Watch cancel":   {"ok", "no such watcher (no response)"},
		"Watch progress": {"ok", "not possible now (no response)"},
		"CloseWatch":     {"ok"},
		"LeaseGrant": {
			"ok", "FailedPrecondition: etcdserver: lease already exists", "OutOfRange: etcdserver: too large lease TTL",
		},
		"LeaseRevoke":     {"ok", noLease},
		"LeaseKeepAlive":  {"ok", "no such lease (TTL 0)"},
		"LeaseTimeToLive": {"ok", "no such lease (TTL -1)"},
		"LeaseLeases":     {"ok"},
		"HashKV":          {"ok", compacted, future},
		"Hash":            {"ok"},
		"Defragment":      {"ok"},
		"Alarm":           {"ok"},
		"Status":          {"ok"},
		"MemberList":      {"ok"},
		"MemberPromote":   {"NotFound: etcdserver: member not found"},
	})
	return withAlarmOutcomes(withQueueOutcomes(all))
}

// withAuthOutcomes adds the outcomes of the Auth service, and the refusals of other requests.
func withAuthOutcomes(all map[string][]string) map[string][]string {
	denied := rpctypes.ErrGRPCPermissionDenied
	noUser := rpctypes.ErrGRPCUserNotFound
	noRole := rpctypes.ErrGRPCRoleNotFound
	anonymous := rpctypes.ErrGRPCUserEmpty
	invalidToken := rpctypes.ErrGRPCInvalidAuthToken
	invalid := rpctypes.ErrGRPCInvalidAuthMgmt
	refusals := []error{denied, anonymous, invalidToken}

	for row, errs := range map[string][]error{
		"Range":           refusals,
		"RangeStream":     refusals,
		"Put":             refusals,
		"DeleteRange":     refusals,
		"Txn":             refusals,
		"Compact":         refusals,
		"LeaseGrant":      {anonymous, invalidToken},
		"LeaseRevoke":     {anonymous, invalidToken},
		"LeaseKeepAlive":  {anonymous, invalidToken},
		"LeaseTimeToLive": {anonymous, invalidToken},
		"LeaseLeases":     {denied},
		"HashKV":          {denied},
		"MemberPromote":   {denied},

		"AuthEnable":           {denied, rpctypes.ErrGRPCRootUserNotExist, rpctypes.ErrGRPCRootRoleNotExist},
		"AuthStatus":           {invalidToken},
		"Authenticate":         {rpctypes.ErrGRPCAuthFailed, rpctypes.ErrGRPCAuthNotEnabled},
		"UserAdd":              {denied, rpctypes.ErrGRPCUserAlreadyExist},
		"UserGet":              {denied, noUser},
		"UserList":             {denied},
		"UserDelete":           {denied, noUser, invalid},
		"UserChangePassword":   {denied, noUser},
		"UserGrantRole":        {denied, noUser, noRole},
		"UserRevokeRole":       {denied, noUser, invalid, rpctypes.ErrGRPCRoleNotGranted},
		"RoleAdd":              {denied, rpctypes.ErrGRPCRoleAlreadyExist, rpctypes.ErrGRPCRoleEmpty},
		"RoleGet":              {denied, noRole},
		"RoleList":             {denied},
		"RoleDelete":           {denied, noRole, invalid},
		"RoleGrantPermission":  {denied, noRole, invalid},
		"RoleRevokePermission": {denied, noRole, rpctypes.ErrGRPCPermissionNotGranted},
	} {
		for _, err := range errs {
			all[row] = append(all[row], failure(err).String())
		}
	}

	for row := range authKinds() {
		all[row] = append(all[row], "ok")
	}

	for _, err := range refusals {
		all["Watch create"] = append(all["Watch create"], err.Error())
	}
	return all
}
