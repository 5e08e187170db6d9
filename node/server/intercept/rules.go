package intercept

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/times"
	"raftsman.dev/api/usage"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// callers specifies which callers may reach a method's handler while authentication is enabled.
type callers uint8

const (
	noCaller callers = iota // nobody, even while authentication is disabled
	rootOnly
	anyUser   // any authenticated user; the handler checks access to keys, leases or names
	anyCaller // anyone; the handler checks the caller if necessary
	probes    // like anyCaller, but the token is not even read
)

// rule specifies who may call a method, and whether its calls are written to the audit log. Key-value writes are
// audited based on their effect instead; see Audit.logWrites.
type rule struct {
	callers callers
	audited bool
}

const audited, notAudited = true, false

// rules contains the rule for every registered method. Calls to a method without a rule are denied.
var rules = map[string]rule{
	pb.KV_Range_FullMethodName:       {anyUser, notAudited},
	pb.KV_RangeStream_FullMethodName: {anyUser, notAudited},
	pb.KV_Put_FullMethodName:         {anyUser, notAudited},
	pb.KV_DeleteRange_FullMethodName: {anyUser, notAudited},
	pb.KV_Txn_FullMethodName:         {anyUser, notAudited},
	pb.KV_Compact_FullMethodName:     {rootOnly, audited},

	// etcd's clients expect each watcher to be denied individually, not the whole stream.
	pb.Watch_Watch_FullMethodName: {anyCaller, notAudited},

	pb.Lease_LeaseGrant_FullMethodName:      {anyUser, notAudited},
	pb.Lease_LeaseRevoke_FullMethodName:     {anyUser, notAudited},
	pb.Lease_LeaseKeepAlive_FullMethodName:  {anyUser, notAudited},
	pb.Lease_LeaseTimeToLive_FullMethodName: {anyUser, notAudited},
	pb.Lease_LeaseLeases_FullMethodName:     {anyUser, notAudited},

	v3lockpb.Lock_Lock_FullMethodName:             {anyUser, notAudited},
	v3lockpb.Lock_Unlock_FullMethodName:           {anyUser, notAudited},
	v3electionpb.Election_Campaign_FullMethodName: {anyUser, notAudited},
	v3electionpb.Election_Proclaim_FullMethodName: {anyUser, notAudited},
	v3electionpb.Election_Leader_FullMethodName:   {anyUser, notAudited},
	v3electionpb.Election_Observe_FullMethodName:  {anyUser, notAudited},
	v3electionpb.Election_Resign_FullMethodName:   {anyUser, notAudited},

	pb.Cluster_MemberList_FullMethodName:    {anyUser, notAudited},
	pb.Cluster_MemberAdd_FullMethodName:     {rootOnly, audited},
	pb.Cluster_MemberRemove_FullMethodName:  {rootOnly, audited},
	pb.Cluster_MemberUpdate_FullMethodName:  {rootOnly, audited},
	pb.Cluster_MemberPromote_FullMethodName: {rootOnly, audited},

	pb.Maintenance_Status_FullMethodName:     {anyUser, notAudited},
	pb.Maintenance_Alarm_FullMethodName:      {rootOnly, audited}, // except for listing alarms; see ruleFor
	pb.Maintenance_Defragment_FullMethodName: {rootOnly, audited},
	pb.Maintenance_Hash_FullMethodName:       {rootOnly, audited},
	pb.Maintenance_HashKV_FullMethodName:     {rootOnly, audited},
	pb.Maintenance_Snapshot_FullMethodName:   {rootOnly, audited},
	pb.Maintenance_MoveLeader_FullMethodName: {rootOnly, audited},
	pb.Maintenance_Downgrade_FullMethodName:  {rootOnly, audited},

	usage.FullMethod:         {rootOnly, audited},
	admin.FinalizeFullMethod: {rootOnly, audited},
	times.FullMethod:         {anyUser, notAudited},

	admin.ConnectionsFullMethod: {rootOnly, notAudited}, // a migration calls it every few seconds

	TimeToLiveStreamFullMethod: {anyUser, notAudited},

	pb.Auth_Authenticate_FullMethodName:         {anyCaller, audited},
	pb.Auth_AuthStatus_FullMethodName:           {anyCaller, audited},
	pb.Auth_AuthEnable_FullMethodName:           {rootOnly, audited},
	pb.Auth_AuthDisable_FullMethodName:          {rootOnly, audited},
	pb.Auth_UserGet_FullMethodName:              {anyUser, audited},
	pb.Auth_UserList_FullMethodName:             {rootOnly, audited},
	pb.Auth_UserAdd_FullMethodName:              {rootOnly, audited},
	pb.Auth_UserDelete_FullMethodName:           {rootOnly, audited},
	pb.Auth_UserChangePassword_FullMethodName:   {rootOnly, audited},
	pb.Auth_UserGrantRole_FullMethodName:        {rootOnly, audited},
	pb.Auth_UserRevokeRole_FullMethodName:       {rootOnly, audited},
	pb.Auth_RoleGet_FullMethodName:              {anyUser, audited},
	pb.Auth_RoleList_FullMethodName:             {rootOnly, audited},
	pb.Auth_RoleAdd_FullMethodName:              {rootOnly, audited},
	pb.Auth_RoleDelete_FullMethodName:           {rootOnly, audited},
	pb.Auth_RoleGrantPermission_FullMethodName:  {rootOnly, audited},
	pb.Auth_RoleRevokePermission_FullMethodName: {rootOnly, audited},

	healthpb.Health_Check_FullMethodName: {probes, notAudited},
	healthpb.Health_List_FullMethodName:  {probes, notAudited},
	healthpb.Health_Watch_FullMethodName: {probes, notAudited},
}

// ruleFor returns the rule for a call. request is nil for a stream.
func ruleFor(method string, request any) rule {
	r, ok := request.(*pb.AlarmRequest)
	if ok && method == pb.Maintenance_Alarm_FullMethodName && r.GetAction() == pb.AlarmRequest_GET {
		return rule{anyUser, notAudited}
	}
	return rules[method]
}
