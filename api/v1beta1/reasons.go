package v1beta1

// ReasonClass groups the reasons of a RaftCluster's conditions that call for the same reaction.
//
// The reasons themselves are plain strings, because metav1.Condition.Reason is one.
type ReasonClass int

// The classes of reasons.
const (
	// ClassUnknown is the class of a reason that this release does not have.
	ClassUnknown ReasonClass = iota
	// ClassSteady is a state that lasts until a user changes it.
	ClassSteady
	// ClassProgress is work or a wait that ends by itself.
	ClassProgress
	// ClassRebuilding is a restore or a recovery that is running, or that will be retried.
	ClassRebuilding
	// ClassBlocked means that Kubernetes rejects an object, or cannot run it.
	ClassBlocked
	// ClassMemberDown means that a member has failed.
	ClassMemberDown
	// ClassNoQuorum means that the quorum is lost, if the condition Available is False with such a reason.
	ClassNoQuorum
	// ClassPlacement means that the failure of one node or zone would end the quorum.
	ClassPlacement
	// ClassProblem is any other problem.
	ClassProblem
)

// reasons has a row for each reason in vocabulary.go, where their meanings are. A reason with a runbook requires manual
// intervention if it persists. A test in hack/reference compares the table with those constants and with the docs.
var reasons = map[string]struct {
	class      ReasonClass
	hasRunbook bool
}{
	ReasonQuorumHealthy:       {class: ClassSteady},
	ReasonPaused:              {class: ClassSteady},
	ReasonHibernated:          {class: ClassSteady},
	ReasonStandby:             {class: ClassSteady},
	ReasonReadyForCutOver:     {class: ClassSteady},
	ReasonTLSRequired:         {class: ClassSteady},
	ReasonPlainTextAllowed:    {class: ClassSteady},
	ReasonPodCertificates:     {class: ClassSteady},
	ReasonSecrets:             {class: ClassSteady},
	ReasonNotEnforced:         {class: ClassSteady},
	ReasonChangesArchived:     {class: ClassSteady},
	ReasonLocationOwned:       {class: ClassSteady},
	ReasonHibernationRecorded: {class: ClassSteady},

	ReasonWaitingForFirstMember:    {class: ClassProgress},
	ReasonForming:                  {class: ClassProgress},
	ReasonOpeningToClients:         {class: ClassProgress},
	ReasonAddingLearner:            {class: ClassProgress},
	ReasonWaitingForLearnerCatchUp: {class: ClassProgress},
	ReasonPromotingLearners:        {class: ClassProgress},
	ReasonTransferringLeadership:   {class: ClassProgress},
	ReasonRemovingMember:           {class: ClassProgress},
	ReasonReplacingMember:          {class: ClassProgress},
	ReasonDeletingVolume:           {class: ClassProgress},
	ReasonMemberStarting:           {class: ClassProgress},
	ReasonRollingUpdate:            {class: ClassProgress},
	ReasonUpgradeQueued:            {class: ClassProgress},
	ReasonFinalizingUpgrade:        {class: ClassProgress},
	ReasonApplyingObjects:          {class: ClassProgress},
	ReasonExpandingVolumes:         {class: ClassProgress},
	ReasonModifyingVolumes:         {class: ClassProgress},
	ReasonUpdatingTLS:              {class: ClassProgress},
	ReasonUpdatingAccess:           {class: ClassProgress},
	ReasonMigrating:                {class: ClassProgress},
	ReasonCatchingUp:               {class: ClassProgress},
	ReasonSwitchingOver:            {class: ClassProgress},
	ReasonPromoting:                {class: ClassProgress},
	ReasonBackupNeeded:             {class: ClassProgress},
	ReasonWaitingForArchive:        {class: ClassProgress},
	ReasonOwnerUnchecked:           {class: ClassProgress},
	ReasonDeleting:                 {class: ClassProgress},

	ReasonRestoring:          {class: ClassRebuilding},
	ReasonBackupsUnreachable: {class: ClassRebuilding},
	ReasonBackupTargetInUse:  {class: ClassRebuilding},
	ReasonRecovering:         {class: ClassRebuilding},

	ReasonPodBlocked:     {class: ClassBlocked, hasRunbook: true},
	ReasonRequestRefused: {class: ClassBlocked, hasRunbook: true},

	ReasonMemberUnhealthy: {class: ClassMemberDown, hasRunbook: true},
	ReasonNodeNotReady:    {class: ClassMemberDown, hasRunbook: true},

	ReasonQuorumLost:  {class: ClassNoQuorum, hasRunbook: true},
	ReasonDataRefused: {class: ClassNoQuorum, hasRunbook: true},

	ReasonMajorityOnOneNode: {class: ClassPlacement, hasRunbook: true},
	ReasonMajorityInOneZone: {class: ClassPlacement, hasRunbook: true},

	ReasonMissingVoters:          {class: ClassProblem},
	ReasonMemberUnreachable:      {class: ClassProblem, hasRunbook: true},
	ReasonAllMembersLost:         {class: ClassProblem, hasRunbook: true},
	ReasonClusterIDMismatch:      {class: ClassProblem, hasRunbook: true},
	ReasonVolumesCopied:          {class: ClassProblem, hasRunbook: true},
	ReasonLowDiskSpace:           {class: ClassProblem, hasRunbook: true},
	ReasonAlarmActive:            {class: ClassProblem, hasRunbook: true},
	ReasonVolumeExpansionRefused: {class: ClassProblem, hasRunbook: true},
	ReasonDeadlineExceeded:       {class: ClassProblem, hasRunbook: true},
	ReasonInvalidSpec:            {class: ClassProblem, hasRunbook: true},
	ReasonUnsupportedUpgradePath: {class: ClassProblem, hasRunbook: true},
	ReasonArchiveFailing:         {class: ClassProblem, hasRunbook: true},
	ReasonRestoreAmbiguous:       {class: ClassProblem},
	ReasonNotLocationOwner:       {class: ClassProblem, hasRunbook: true},
	ReasonRestoreFailed:          {class: ClassProblem, hasRunbook: true},
	ReasonMigrationFailing:       {class: ClassProblem, hasRunbook: true},
	ReasonNotFollowing:           {class: ClassProblem, hasRunbook: true},
	ReasonRecoveryRefused:        {class: ClassProblem, hasRunbook: true},
	ReasonRecoveryPlanned:        {class: ClassProblem, hasRunbook: true},

	// These conditions have their own name as the reason. They also occur on the backup resources.
	PruningFailed:   {class: ClassProblem, hasRunbook: true},
	ArchiveUnproven: {class: ClassProblem, hasRunbook: true},
}

// ClassOf returns the class of a reason of a RaftCluster's condition.
func ClassOf(reason string) ReasonClass { return reasons[reason].class }

// RunbookOf returns the name of the runbook for a reason of a RaftCluster's condition, or "" if the reason has none.
func RunbookOf(reason string) string {
	if reasons[reason].hasRunbook {
		return reason
	}
	return ""
}
