package format

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// OwnerDir is the directory of a location's ownership records. It stands beside the clusters' directories, where
// release 0.3.0 ignores it.
const OwnerDir = "owners"

// OwnerProbe is the object with which a writer tests whether the object store enforces conditional writes.
const OwnerProbe = OwnerDir + "/probe"

// OwnerState is what the owner of a location has recorded about itself.
type OwnerState string

const (
	// OwnerClaiming means that the cluster is being restored, or that an owner that it has displaced may still answer.
	OwnerClaiming OwnerState = "claiming"
	// OwnerActive means that the cluster runs, so that its silence suggests that it is lost.
	OwnerActive OwnerState = "active"
	// OwnerHibernating means that the cluster is silent on purpose, and will return.
	OwnerHibernating OwnerState = "hibernating"
	// OwnerStopped means that the cluster has stopped for good.
	OwnerStopped OwnerState = "stopped"
	// OwnerReleased means that the cluster has stopped serving, and has archived everything, so that a standby can
	// take its place without loss.
	OwnerReleased OwnerState = "released"
)

// Ownership is one ownership record. The record with the highest number is in force, and repeats all that is still
// needed of the earlier records. The zero value stands for a location without a record. Package catalog has the rules.
type Ownership struct {
	Cluster string     `json:"clusterID"`
	State   OwnerState `json:"state"`
	// Time is the time of the record on its writer's clock.
	Time time.Time `json:"time"`
	// Displaced lists the clusters that can still take the location back, latest first. It is empty unless State is
	// OwnerClaiming.
	Displaced []string `json:"displaced,omitempty"`
	// Former lists the earlier owners, latest first.
	Former []FormerOwner `json:"former,omitempty"`
	// Ends records where the other clusters' branches ended when an owner took the location over or took it back. The
	// keys are branch IDs.
	Ends map[string]End `json:"ends,omitempty"`
	// FinalDelta is the name of the cluster's last delta. It is empty unless State is OwnerReleased.
	FinalDelta string `json:"finalDelta,omitempty"`
	// IsChallenge is set if the claim is only a standby's test of whether the displaced owner is alive.
	IsChallenge bool `json:"isChallenge,omitempty"`
	Tenure
	// Unguarded is set if the object store ignores conditional writes, so that two claims may both succeed.
	Unguarded bool `json:"unguarded,omitempty"`

	// Number is the number of the record, and Stored is its time on the object store's clock.
	Number int       `json:"-"`
	Stored time.Time `json:"-"`
	// LastNumber is the highest number in the location. It exceeds Number if later records cannot be read.
	LastNumber int `json:"-"`
}

// Tenure describes how an owner uses the location. It stays the same while the owner changes its state.
type Tenure struct {
	// Follows is set if the owner is a standby that archives a copy of another cluster.
	Follows bool `json:"follows,omitempty"`
	// Promoted is set if the owner was a standby of this location.
	Promoted bool `json:"promoted,omitempty"`
	// FirstBranch is set if the promoted owner archives here. Its branches with lower numbers are outdated.
	FirstBranch int `json:"firstBranch,omitempty"`
	// Elsewhere is set if the promoted owner does not archive here, so that its silence shows nothing.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// FormerOwner is a cluster that has owned the location.
type FormerOwner struct {
	Cluster string    `json:"clusterID"`
	Until   time.Time `json:"until"`
	// Stopped is set if the cluster had stopped for good, and Released if its successor got all its writes in a
	// switchover. Any other former owner may still serve.
	Stopped  bool `json:"stopped,omitempty"`
	Released bool `json:"released,omitempty"`
}

// FindFormer returns the cluster's entry in o.Former.
func (o Ownership) FindFormer(cluster string) (_ FormerOwner, found bool) {
	i := slices.IndexFunc(o.Former, func(f FormerOwner) bool { return f.Cluster == cluster })
	if i < 0 {
		return FormerOwner{}, false
	}
	return o.Former[i], true
}

// Includes reports whether the cluster owns the location, or has owned it.
func (o Ownership) Includes(cluster string) bool {
	_, isFormer := o.FindFormer(cluster)
	return cluster == o.Cluster || isFormer || slices.Contains(o.Displaced, cluster)
}

// Excludes reports whether another cluster is recorded as the owner.
func (o Ownership) Excludes(cluster string) bool { return o.Cluster != "" && o.Cluster != cluster }

// OwnerPath returns the path of the record with the given number.
func OwnerPath(number int) string { return path.Join(OwnerDir, fmt.Sprintf("%010d.json", number)) }

// OwnerNumber returns the number of the record with the given name in OwnerDir, or 0 if the object is no record.
func OwnerNumber(name string) int {
	number, err := strconv.Atoi(strings.TrimSuffix(name, ".json"))
	if err != nil || number < 0 || path.Base(OwnerPath(number)) != name {
		return 0
	}
	return number
}

// EncodeOwnership encodes o like an unsigned manifest. Each cluster may have its own key, so its successor could not
// verify a signature.
func EncodeOwnership(o Ownership) ([]byte, error) { return Keys{}.encodeSealed(o) }

// DecodeOwnership decodes a stored record. The error is ErrDamaged or ErrUnknownFormat.
func DecodeOwnership(text []byte) (Ownership, error) {
	sealed, _, err := splitSeal(text)
	if err != nil {
		return Ownership{}, err
	}

	var o Ownership
	if err := unmarshalSealed(sealed, &o); err != nil || !IsClusterID(o.Cluster) {
		return Ownership{}, ErrUnknownFormat
	}
	return o, nil
}
