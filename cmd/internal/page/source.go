package page

import (
	"context"
	"net/http"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/status"
)

// Source returns what the caller knows about the cluster without asking its members. It is called once per second
// while a browser shows the page, one call at a time, with a deadline. After an error the page shows the error, and
// continues with the last Cluster.
type Source func(ctx context.Context) (Cluster, error)

// Cluster is a cluster as the caller knows it.
type Cluster struct {
	// Name is the title of the page. Location is shown next to it, such as "namespace default".
	Name     string
	Location string
	// Members are shown in this order. Complete says that no others run.
	Members  []Member
	Complete bool
	// Operator is one sentence about what the operator does now, such as "The operator restarts demo-1."; it may be
	// empty.
	Operator string
	// Operations are recent operations, in any order. The page shows the last 15 minutes.
	Operations []Operation
	// Writing says that the load of ActionStartLoad is running.
	Writing bool

	// Status has the lines and checks about backups and certificates. The page leaves out a topic without a check.
	Status status.Cluster
	// Archives says that the cluster should have an archive. Its state comes from the leader.
	Archives bool
}

// Member is one member, and the way to its metrics port.
type Member struct {
	// Name is the member's name in the Raft membership.
	Name string
	// Node and Zone say where it runs; both may be empty.
	Node string
	Zone string
	// ClientURL is where clients on this machine reach the member; it may be empty.
	ClientURL string

	// URL is the base URL of the metrics port, such as https://demo-0:2381. If it is empty, the member is not asked.
	URL string
	// HTTP sends the requests to URL; nil means http.DefaultClient. A member closes the connection after each request.
	HTTP *http.Client

	// Problem is shown if the member does not answer, in place of the error of the request: a few words, such as "its
	// node is not ready". It may be empty.
	Problem string
	// Probe is what the caller knows about a member whose process it does not run itself.
	Probe admin.Probe
	// Process is set only by a caller that runs the member's process itself.
	Process ProcessState
}

// ProcessState is the state of a member's process.
type ProcessState string

const (
	ProcessRunning ProcessState = "running"
	ProcessFrozen  ProcessState = "frozen"
	ProcessStopped ProcessState = "stopped"
)

// Operation is something that the operator or a person has done to the cluster.
type Operation struct {
	Time time.Time
	// Text is one sentence.
	Text string
	// Warning marks a failure.
	Warning bool
}

// Controls carries out the command of a button, and returns when it is done. The page shows the error. It may be called
// concurrently.
type Controls func(ctx context.Context, command Command) error

// Command is what a button asks for.
type Command struct {
	Action Action `json:"action"`
	// Member is the name of the member, for the actions that concern one.
	Member string `json:"member,omitempty"`
}

// Action is the kind of a Command.
type Action string

const (
	ActionWrite     Action = "write"     // write one key
	ActionStartLoad Action = "startLoad" // keep writing that key
	ActionStopLoad  Action = "stopLoad"
	ActionKill      Action = "kill"   // end Member's process at once
	ActionFreeze    Action = "freeze" // suspend Member's process
	ActionStart     Action = "start"  // start Member's process, or resume it
	ActionAdd       Action = "add"    // start a new member, and make it a voter
	ActionRemove    Action = "remove" // remove Member from the cluster, and delete its data
)
