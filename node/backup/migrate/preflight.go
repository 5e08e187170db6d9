package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/backup/etcdclient"
)

// hashTimeout is the time limit for a member's checksum, for which it reads all its data.
const hashTimeout = 5 * time.Minute

// preflight returns an error if the source cannot be migrated. It reports as findings what the user should know before the cut-over.
func (m *migration) preflight(ctx context.Context) error {
	members, err := m.Source.Members(ctx)
	if err != nil {
		return fmt.Errorf("the source: %w", err)
	}
	for _, member := range members {
		if member.Err != nil {
			m.find("%s does not answer, and its data is not checked: %v", member.Endpoint, member.Err)
		}
	}
	members = slices.DeleteFunc(members, func(member etcdclient.Member) bool { return member.Err != nil })
	var size int64
	for _, member := range members {
		if err := checkMember(member, members[0]); err != nil {
			return err
		}
		m.reachable, size = append(m.reachable, member.Endpoint), max(size, member.Status.GetDbSize())
	}
	if m.client, err = m.Source.Dial(m.Source.Endpoints...); err != nil {
		return fmt.Errorf("connect to the source: %w; %w", err, errUnavailable)
	}
	if err := m.checkAlarms(ctx); err != nil {
		return err
	}
	if err := m.in.Require(2 * size); err != nil { // for the snapshot and the store
		return fmt.Errorf("the source has %d MiB: %w", size>>20, err)
	}
	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}
	if status.enabled {
		m.find("authentication is enabled: users, passwords and roles are copied, but tokens are not, so clients log in again after the cut-over")
	}
	return m.checkHashes(ctx)
}

func (m *migration) find(format string, args ...any) {
	if finding := fmt.Sprintf(format, args...); !slices.Contains(m.status.Findings, finding) {
		m.status.Findings = append(slices.Clip(m.status.Findings), finding)
	}
}

func checkMember(member, first etcdclient.Member) error {
	var major, minor int
	if _, err := fmt.Sscanf(member.Status.GetVersion(), "%d.%d", &major, &minor); err != nil || major != 3 || minor < 5 {
		return fmt.Errorf("%s runs etcd %s: upgrade it to 3.5 or later, or stop its clients and import a snapshot", member.Endpoint, member.Status.GetVersion())
	}
	if member.Status.GetHeader().GetClusterId() != first.Status.GetHeader().GetClusterId() {
		return fmt.Errorf("%s and %s belong to different clusters: correct the endpoints", member.Endpoint, first.Endpoint)
	}
	return nil
}

// checkAlarms is readAlarms. It also unfreezes a source that an interrupted attempt of this member has frozen.
func (m *migration) checkAlarms(ctx context.Context) error {
	frozen, err := m.readAlarms(ctx)
	if m.frozen = frozen; frozen && err == nil {
		return m.unfreeze(ctx)
	}
	return err
}

// readAlarms reports whether this migration has frozen the source. It rejects a source that is corrupt, or frozen by another
// migration, whose cluster may already accept writes.
func (m *migration) readAlarms(ctx context.Context) (frozen bool, err error) {
	r, err := request(ctx, "list the alarms of the source", m.client.AlarmList)
	if err != nil {
		return false, err
	}
	for _, alarm := range r.Alarms {
		switch {
		case alarm.GetAlarm() != pb.AlarmType_CORRUPT:
			m.find("the source has the alarm %s, which is not copied", alarm.GetAlarm())
		case alarm.GetMemberID() == uint64(m.in.Member):
			frozen = true
		default:
			err = fmt.Errorf("the source has the alarm CORRUPT for member %x: it is corrupt, or another migration has frozen it; if its data is correct and no other cluster has taken over, run etcdctl alarm disarm", alarm.GetMemberID())
		}
	}
	return frozen, err
}

// checkHashes rejects a source whose members differ, because it is unknown which of them would be copied.
func (m *migration) checkHashes(ctx context.Context) error {
	head, err := m.head(ctx)
	if err != nil || len(m.reachable) < 2 {
		return err
	}
	first := map[int64]*clientv3.HashKVResponse{} // by compacted revision, on which the checksum depends
	for _, endpoint := range m.reachable {
		h, err := m.hash(ctx, endpoint, head)
		if err != nil {
			m.find("the data of %s is not checked: %v", endpoint, err)
			continue
		}
		if other := first[h.CompactRevision]; other != nil && other.Hash != h.Hash {
			return fmt.Errorf("the members of the source have different data at revision %d: compare them with etcdctl endpoint hashkv --endpoints=%s, and replace the wrong one", head, strings.Join(m.reachable, ","))
		}
		first[h.CompactRevision] = h
	}
	return nil
}

func (m *migration) hash(ctx context.Context, endpoint string, revision int64) (*clientv3.HashKVResponse, error) {
	c, err := m.Source.Dial(endpoint)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if _, err := headOf(ctx, c); err != nil { // the member has applied the revision then
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	return c.HashKV(ctx, endpoint, revision)
}
