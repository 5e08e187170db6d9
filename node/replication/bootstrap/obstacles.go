package bootstrap

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/quorum"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/survey"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/shell"
)

// This file works out why a bootstrap cannot proceed, and explains it to the user. The input is a survey, named seen.
// It maps each peer address to that member's answer, which describes the member's state, or to the error from
// contacting it.
//
// The "founder" is the member that creates the cluster, and a "listed" member is one in --initial-cluster. A member
// without that list can only join an existing cluster (joinOnly). An "unassigned" member was added with `etcdctl member
// add`, but no data directory has taken its ID yet.

// Obstacle describes why a Bootstrapper is waiting, and what the user can do about it. An obstacle without a message
// resolves itself and is not logged.
type Obstacle struct {
	Message string
	values  []any
	// Cause is the underlying error. It is kept apart because it can change while the obstacle stays the same. For
	// example, a connection error contains a port number.
	Cause string
	// NeedsPerson is true if waiting will not help. That is also implied if values has a "command" key.
	NeedsPerson bool
	// isRoutine is true if a healthy bootstrap also passes through this obstacle.
	isRoutine bool
}

// NewObstacle returns an obstacle that is logged with the given message and values.
func NewObstacle(message string, keysAndValues ...any) *Obstacle {
	return &Obstacle{Message: message, values: keysAndValues}
}

// routineObstacle returns an obstacle in which the member waits for a step that another member is already taking.
func routineObstacle(message string, keysAndValues ...any) *Obstacle {
	return &Obstacle{Message: message, values: keysAndValues, isRoutine: true}
}

// Add appends a value to those that are logged with the message.
func (o *Obstacle) Add(key string, value any) { o.values = append(o.values, key, value) }

// String returns the message and the values as one line.
func (o *Obstacle) String() string {
	text := o.Message
	for pair := range slices.Chunk(o.values, 2) {
		text += fmt.Sprintf("; %v: %v", pair[0], pair[1])
	}
	return text
}

// RetryAfter returns the obstacle for a failed step, or nil if err is nil.
func RetryAfter(err error) *Obstacle {
	if err == nil {
		return nil
	}
	return &Obstacle{Message: "a bootstrap step has failed and will be retried", Cause: err.Error()}
}

// repeatInterval is how often an obstacle is logged again, so that it stays near the end of the log.
const repeatInterval = 30 * time.Second

// routineDelays is how many times longer a routine obstacle must last before it is logged. On a busy machine, the
// handshakes and fsyncs of a healthy start take seconds. With the default election timeout, this allows the 10 s after
// which the transport gives up on a connection and its handshake.
const routineDelays = 10

// obstacleLog logs obstacles that persist for longer than delay. Shorter ones are normal while members start or elect a
// leader.
type obstacleLog struct {
	logger logr.Logger
	delay  time.Duration

	current string
	due     time.Time
}

// report records the result of a step, and logs the obstacle if it is due.
func (l *obstacleLog) report(o *Obstacle, now time.Time) {
	if o == nil || o.Message == "" {
		l.current = ""
		return
	}

	if text := o.String(); text != l.current {
		l.current = text
		l.due = now.Add(l.delay)
		if o.isRoutine {
			l.due = now.Add(routineDelays * l.delay)
		}
	}
	if now.Before(l.due) {
		return
	}

	l.due = now.Add(repeatInterval)
	values := o.values
	if o.Cause != "" {
		values = append(values, "error", o.Cause)
	}
	if o.NeedsPerson || slices.Contains(values, "command") {
		l.logger.Error(nil, o.Message, values...)
		return
	}
	logging.Warn(l.logger, o.Message, values...)
}

// checkNew is called on a member whose log is empty. It returns nil if this member should found the cluster now, and
// otherwise the obstacle.
func (b *Bootstrapper) checkNew(seen survey.Result) *Obstacle {
	self := b.service.Self
	if newest, exists := seen.Newest(); exists {
		return b.explainCluster(newest, seen)
	}
	if b.joinOnly() && len(seen.Errors) > 0 {
		o := NewObstacle("this member must join an existing cluster, but cannot reach any member of it: " +
			"check that they are running, and check --initial-cluster, the certificates and the firewall")
		o.Cause = seen.Causes(slices.Sorted(maps.Keys(seen.Errors)))
		return o
	}
	if b.joinOnly() {
		return NewObstacle("this member has no cluster yet: to create one, start its members with --initial-cluster "+
			"and --initial-cluster-state=new; to join an existing one, run the command with its endpoints",
			"command", "etcdctl "+b.service.AddArguments(self, self.PeerAddress))
	}

	var problems []string
	for _, listed := range b.InitialCluster {
		if problem := b.problemOf(listed, seen); problem != "" {
			problems = append(problems, problem)
		}
	}
	if len(problems) > 0 {
		return b.awaitMembers(problems, seen)
	}

	if blocked := b.checkNoTrace(seen); blocked != nil {
		return blocked
	}
	if founder := b.InitialCluster.Founder(); founder.Name != self.Name {
		return routineObstacle("waiting for the founder to bootstrap the cluster: see its log", "founder", founder.Name)
	}
	return nil
}

// checkNoTrace looks for signs of an existing cluster that continues without the listed members. That can happen if the
// cluster has grown beyond --initial-cluster. For example, with a as the only listed member:
//
//	actual members   what happened                    sign
//	a b c            a has lost its disk              b and c dial a's address
//	a b c            the same, and b and c run etcd   etcd dials a's address
//	b c              the cluster was recovered on b   a has moved its data aside (--abandoned-clusters)
func (b *Bootstrapper) checkNoTrace(seen survey.Result) *Obstacle {
	// A member that has just started reports Delayed, because members of an existing cluster may not have dialed it
	// yet. Those that have dialed it are its Callers.
	delayed := false
	for _, listed := range b.InitialCluster {
		a := seen.Answers[listed.Address]
		delayed = delayed || a.Delayed

		if a.FormerData != "" {
			return NewObstacle("not bootstrapping a cluster: a member has data from a cluster that may still exist. "+
				"To join that cluster, add one of its members to --initial-cluster. To create a new cluster, "+
				"delete the directory with the former data",
				"member", a.Name, "directory", a.FormerData)
		}

		if a.EtcdCaller != "" {
			return etcdClusterExists(a)
		}

		for _, caller := range a.Callers {
			if _, answered := seen.Answers[caller]; !answered {
				return NewObstacle("not bootstrapping a cluster: a member of an existing cluster connected earlier, "+
					"but no longer answers. Start that member. If its cluster is permanently gone, "+
					"restart the member that it connected to",
					"peer", caller, "dialed", a.Name)
			}
		}
	}

	if delayed {
		// Wait silently until the lists of callers are complete.
		return &Obstacle{}
	}
	return nil
}

// etcdClusterExists returns the obstacle for an empty member that etcd has dialed. It lasts until that member restarts,
// because etcd's silence would only show that etcd is being replaced.
func etcdClusterExists(a survey.Answer) *Obstacle {
	o := NewObstacle("not bootstrapping a cluster: an etcd cluster has a member at the address of an empty member. "+
		"Check that member's --data-dir. If its data is lost, remove it from the etcd cluster, convert the others, "+
		"and add it again. If the etcd cluster is permanently gone, restart the empty member",
		"peer", a.EtcdCaller, "dialed", a.Name, "directory", a.DataDir, "guide", "docs/guides/convert.md")
	o.NeedsPerson = true
	return o
}

// problemOf returns the reason why a listed member cannot join the new cluster, or "" if it can.
func (b *Bootstrapper) problemOf(listed membership.InitialMember, seen survey.Result) string {
	s := b.service
	a, answered := seen.Answers[listed.Address]
	who := listed.Name + " at " + listed.Address
	cause, incompatible := errors.AsType[transport.VersionError](seen.Errors[listed.Address])

	switch {
	case incompatible:
		return cause.Error()
	case !answered:
		return who + " does not answer: start it, or check its --listen-peer-urls and certificates"
	case a.Name != listed.Name:
		return fmt.Sprintf("%s answers with the name %s: correct --name or --initial-cluster", who, a.Name)
	case listed.Name == s.Self.Name && a.Member != s.Self.ID:
		return who + " is another process with the same name as this member: correct --name"
	case a.HasCluster() && a.Cluster != s.Local.Cluster():
		return fmt.Sprintf("%s belongs to another cluster, %v: "+
			"if you do not need its data, start it with an empty data directory", who, a.Cluster)
	case a.InitialCluster != b.InitialCluster.String():
		return fmt.Sprintf("%s lists the members %q, but this member lists %q: "+
			"give all members the same --initial-cluster",
			who, a.InitialCluster, b.InitialCluster)
	}
	return ""
}

// awaitMembers returns the obstacle that reports the listed members' problems.
func (b *Bootstrapper) awaitMembers(problems []string, seen survey.Result) *Obstacle {
	o := NewObstacle("waiting for all members of --initial-cluster", "problems", problems)
	o.Cause = seen.Causes(b.InitialCluster.Addresses())
	return o
}

// explainCluster is called when this member's log is empty and a cluster already exists. It explains how this member
// can join that cluster. newest is the answer of the cluster's most up-to-date member.
func (b *Bootstrapper) explainCluster(newest survey.Answer, seen survey.Result) *Obstacle {
	cluster := newest.Cluster.String()
	_, isMember := newest.Membership.Find(b.service.Self.ID)
	// A member can have adopted the cluster's ID, and so have joined it, before it receives any entry.
	hasJoined := b.service.Local.Cluster() != 0

	switch {
	case isMember && b.service.Runner.Status().Leader != 0:
		return &Obstacle{} // no message: the leader has connected, and may be sending a large snapshot
	case len(newest.Membership.Members) == 0: // even the most up-to-date member has no entries
		return b.explainLostFounder(seen)
	case !newest.HasLeader:
		return b.explainNoLeader(newest, seen)
	case isMember || (!hasJoined && seen.Expects(newest.Membership, b.service.Self)):
		// The membership has this member's ID, or an unassigned member at this member's address.
		return routineObstacle("this member was added to the cluster, and waits for its leader to connect: "+
			"check --listen-peer-urls, the certificates and the firewall", "cluster", cluster)
	case !newest.Open: // a cluster is not open to clients until its bootstrap is complete
		return routineObstacle("waiting for the leader to continue the bootstrap: see its log", "cluster", cluster)
	case hasJoined: // but it is no longer in the membership
		return NewObstacle("this member was removed before it received any data: "+
			"stop it, empty its data directory, and add it again", "cluster", cluster)
	}
	return b.explainJoining(newest, seen)
}

// explainLostFounder handles the case that some members have joined a cluster, but none of them has received an entry.
func (b *Bootstrapper) explainLostFounder(seen survey.Result) *Obstacle {
	var silent, joined []string
	for _, listed := range b.InitialCluster {
		if _, answered := seen.Answers[listed.Address]; !answered {
			silent = append(silent, b.problemOf(listed, seen))
		}
	}
	if len(silent) > 0 {
		return b.awaitMembers(silent, seen)
	}

	for _, a := range seen.All() {
		if a.HasCluster() && !slices.Contains(joined, a.Name) {
			joined = append(joined, a.Name)
		}
	}
	return NewObstacle("members have joined a cluster but received no data from it, and no member with data answers. "+
		"If all its data is lost, stop these members, empty their data directories, and start them again",
		"members", joined)
}

// explainNoLeader distinguishes a cluster whose members are merely down from a cluster that has permanently lost its
// quorum.
func (b *Bootstrapper) explainNoLeader(newest survey.Answer, seen survey.Result) *Obstacle {
	var lost, silent []string
	votes := map[raft.MemberID]bool{}
	for _, x := range newest.Membership.Members {
		// Hold an imaginary election, in which only the members whose data is known to be lost vote no. All other votes
		// stay open, so the election is lost only if the cluster can never have a quorum again.
		_, addressAnswers := seen.Answers[x.PeerAddress]
		switch {
		case seen.Answered(x.ID) || x.Unassigned:
		case addressAnswers: // with another ID, so the member's data is lost
			votes[x.ID] = false
			lost = append(lost, x.Name)
		default:
			silent = append(silent, x.Name)
		}
	}
	slices.Sort(lost)
	slices.Sort(silent)

	incoming, outgoing := newest.Membership.Voters()
	if quorum.Vote(quorum.Joint[raft.MemberID]{Incoming: incoming, Outgoing: outgoing}, votes) != quorum.Lost {
		return NewObstacle("this member is empty, and its peers belong to a cluster that has no leader: "+
			"start the other members", "cluster", newest.Cluster.String(), "notAnswering", silent)
	}

	command := fmt.Sprintf("%s new-cluster --data-dir=%s --initial-advertise-peer-urls=%s",
		shell.Quote(newest.Program), shell.Quote(newest.DataDir), shell.Quote(b.service.PeerURL(newest.Address)))
	return NewObstacle("the cluster has lost its quorum: too many members have lost their data. "+
		"Attach their disks again if they still exist. Otherwise recover from one survivor, which may lack "+
		"the last writes: start the members that do not answer, because they may have newer data; then stop all "+
		"members, run the command on the survivor's machine as its user, and start the survivor as before and "+
		"the others with empty data directories",
		"cluster", newest.Cluster.String(),
		"lost", lost,
		"notAnswering", silent,
		"survivor", newest.Name,
		"command", command)
}

// explainJoining returns an obstacle with the commands that add this member as a voter to a running cluster.
func (b *Bootstrapper) explainJoining(newest survey.Answer, seen survey.Result) *Obstacle {
	self := b.service.Self
	endpoints := map[string]bool{}
	for _, a := range seen.All() {
		x, _ := newest.Membership.Find(a.Member)
		if x.Suffrage == raft.SuffrageVoter && a.HasLeader {
			endpoints[a.Endpoint] = true
		}
	}

	// Use the environment variable, because etcdctl rejects --endpoints if the user's shell already sets that variable.
	endpointList := strings.Join(slices.Sorted(maps.Keys(endpoints)), ",")
	etcdctl := "ETCDCTL_ENDPOINTS=" + shell.Quote(endpointList) + " etcdctl "

	// Find this member's predecessor, which has the same name but no longer answers. Without one, this member is new,
	// and the cluster may be expecting it at a wrong address.
	predecessor := slices.IndexFunc(newest.Membership.Members, func(x raft.Member) bool {
		return x.Name == self.Name && !seen.Answered(x.ID)
	})
	unassigned := slices.IndexFunc(newest.Membership.Members, func(x raft.Member) bool { return x.Unassigned })
	if predecessor < 0 && unassigned >= 0 {
		x := newest.Membership.Members[unassigned]
		return NewObstacle("this member is empty, and the cluster expects a new member at another peer URL: "+
			"if that URL is a mistake, correct it with the command; otherwise add this member too",
			"cluster", newest.Cluster.String(),
			"expected", b.service.PeerURL(x.PeerAddress),
			"command", etcdctl+b.updateArguments(x.ID),
			"otherwise", etcdctl+b.service.AddArguments(self, self.PeerAddress))
	}
	if predecessor < 0 {
		return NewObstacle("this member is empty, and its peers belong to a cluster: to add it, run the command",
			"cluster", newest.Cluster.String(),
			"member", self.ID.String(),
			"command", etcdctl+b.service.AddArguments(self, self.PeerAddress))
	}

	// A replacement must be added at its predecessor's address. If that address is just another name for this member's
	// address, use it. If it is an outdated address, update it first.
	old := newest.Membership.Members[predecessor]
	command := etcdctl + b.service.AddArguments(self, old.PeerAddress)
	oldAddressLeadsHere := old.PeerAddress == self.PeerAddress || seen.Answers[old.PeerAddress].Member == self.ID
	if !oldAddressLeadsHere {
		command = etcdctl + b.updateArguments(old.ID) + " && " +
			etcdctl + b.service.AddArguments(self, self.PeerAddress)
	}
	return NewObstacle("this member is empty, and the cluster has a member with the same name: check --data-dir; "+
		"if that member's data is lost, run the command, with your certificates or --user, to replace it",
		"cluster", newest.Cluster.String(),
		"member", self.ID.String(),
		"directory", b.DataDir,
		"predecessor", old.ID.String(),
		"command", command)
}

// updateArguments returns the etcdctl arguments that move member id to this member's address.
func (b *Bootstrapper) updateArguments(id raft.MemberID) string {
	s := b.service
	return fmt.Sprintf("member update %v --peer-urls=%s", id, shell.Quote(s.PeerURL(s.Self.PeerAddress)))
}
