package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/backup/etcdclient"
)

// hashTimeout is the time limit for a HashKV request, which reads all of a member's data.
const hashTimeout = 5 * time.Minute

// preflight returns an error if the source cluster cannot be migrated. Anything else that the user should know before
// the cut-over is added to the status as a finding, which is a warning that does not stop the migration.
func (m *migration) preflight(ctx context.Context) error {
	members, err := m.readMembers(ctx)
	if err != nil {
		return err
	}
	size, err := m.checkMembers(members)
	if err != nil {
		return err
	}

	m.client, err = m.Source.Dial(m.Source.Endpoints...)
	if err != nil {
		return fmt.Errorf("connect to the source: %w; %w", err, errUnavailable)
	}
	if err := m.checkAlarms(ctx); err != nil {
		return err
	}
	if err := m.in.Require(2 * size); err != nil { // room for both the snapshot file and the store
		return fmt.Errorf("the source has %d MiB: %w", size>>20, err)
	}

	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}
	if status.enabled {
		m.addFinding("authentication is enabled: users, passwords and roles are copied, " +
			"but tokens are not, so clients log in again after the cut-over")
		if err := m.checkAuthBypass(ctx, members); err != nil {
			return err
		}
	}
	return m.checkHashes(ctx)
}

// checkMembers validates and records the source's reachable members, and returns the size of the largest database among
// them.
func (m *migration) checkMembers(members []etcdclient.Member) (size int64, err error) {
	var answered []etcdclient.Member
	for _, member := range members {
		if member.Err != nil {
			m.addFinding("%s does not answer, and its data is not checked: %v", member.Endpoint, member.Err)
			continue
		}
		answered = append(answered, member)
	}

	for _, member := range answered {
		if err := checkMember(member, answered[0]); err != nil {
			return 0, err
		}
		m.reachable = append(m.reachable, member.Endpoint)
		m.source = member.Status.GetHeader().GetClusterId()
		size = max(size, member.Status.GetDbSize())
	}
	return size, nil
}

// addFinding adds a line to the status, unless the status already contains it.
func (m *migration) addFinding(format string, args ...any) {
	finding := fmt.Sprintf(format, args...)
	if !slices.Contains(m.status.Findings, finding) {
		// Clip forces a copy, because Report may have kept the slice.
		m.status.Findings = append(slices.Clip(m.status.Findings), finding)
	}
}

// checkMember returns an error if the member's version is not supported, or if it belongs to a different cluster than
// first.
func checkMember(member, first etcdclient.Member) error {
	version := member.Status.GetVersion()
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	supported := err == nil && major == 3 && minor >= 5
	if !supported {
		return fmt.Errorf("%s runs etcd %s: upgrade it to 3.5 or later, or stop its clients and import a snapshot",
			member.Endpoint, version)
	}

	if member.Status.GetHeader().GetClusterId() != first.Status.GetHeader().GetClusterId() {
		return fmt.Errorf("%s and %s belong to different clusters: correct the endpoints",
			member.Endpoint, first.Endpoint)
	}
	return nil
}

// checkAlarms calls readAlarms, and unfreezes the source if an interrupted earlier attempt on this data directory left
// it frozen.
func (m *migration) checkAlarms(ctx context.Context) error {
	frozen, err := m.readAlarms(ctx)
	m.frozen = frozen // even after an error, so that Run removes the alarm
	if err != nil {
		return err
	}
	if frozen {
		return m.unfreeze(ctx)
	}
	return nil
}

// readAlarms reports whether this migration has frozen the source, which it does by raising a CORRUPT alarm. It removes
// the alarms of earlier leaders. It returns an error if the source really is corrupt, or was frozen by another
// migration, whose new cluster may already be accepting writes.
func (m *migration) readAlarms(ctx context.Context) (frozen bool, err error) {
	r, err := request(ctx, "list the alarms of the source", m.client.AlarmList)
	if err != nil {
		return false, err
	}

	var foreign error
	for _, alarm := range r.Alarms {
		switch {
		case alarm.GetAlarm() != pb.AlarmType_CORRUPT:
			m.addFinding("the source has the alarm %s, which is not copied", alarm.GetAlarm())
		case alarm.GetMemberID() == m.in.alarmID():
			frozen = true
		case m.in.isEarlierAlarm(alarm.GetMemberID()):
			foreign = cmp.Or(foreign, m.setAlarm(ctx, pb.AlarmRequest_DEACTIVATE, alarm.GetMemberID()))
		default:
			foreign = fmt.Errorf("the source has the alarm CORRUPT for member %x: "+
				"it is corrupt, or another migration has frozen it; "+
				"if its data is correct and no other cluster has taken over, run etcdctl alarm disarm",
				alarm.GetMemberID())
		}
	}
	return frozen, foreign
}

// checkHashes returns an error if the source's members have different data, because it would be unpredictable which
// member's data is copied.
func (m *migration) checkHashes(ctx context.Context) error {
	head, err := m.head(ctx)
	if err != nil {
		return err
	}
	if len(m.reachable) < 2 {
		return nil
	}

	hashes := map[int64]uint32{} // by compacted revision, because the hash depends on it
	for _, endpoint := range m.reachable {
		r, err := m.hash(ctx, endpoint, head)
		if err != nil {
			m.addFinding("the data of %s is not checked: %v", endpoint, err)
			continue
		}

		other, found := hashes[r.CompactRevision]
		if found && other != r.Hash {
			return fmt.Errorf("the members of the source have different data at revision %d: "+
				"compare them with etcdctl endpoint hashkv --endpoints=%s, and replace the member with the wrong data",
				head, strings.Join(m.reachable, ","))
		}
		hashes[r.CompactRevision] = r.Hash
	}
	return nil
}

// hash returns one member's hash of its keys up to the given revision.
func (m *migration) hash(ctx context.Context, endpoint string, revision int64) (*clientv3.HashKVResponse, error) {
	c, err := m.dialCurrent(ctx, endpoint) // ensures that the member has applied the revision
	if err != nil {
		return nil, err
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	return c.HashKV(ctx, endpoint, revision)
}
