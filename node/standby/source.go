package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/version"
)

// A full listing of the source takes long if its archive is long, so it is repeated only after a pause that grows with
// its duration. In between, the leader lists only the names after the newest delta.
const (
	pausePerListing = 200
	minListingPause = time.Minute
	maxListingPause = time.Hour
	// waitingFactor shortens the pause while the standby waits for something that only a full listing shows.
	waitingFactor = 50
	// lostRetryInterval is how often an object that could not be used is downloaded again, in case it was repaired.
	lostRetryInterval = 10 * time.Minute
)

// source is what the leader knows of the location that it follows.
type source struct {
	catalog.Repository
	owner format.Ownership
	// isShared is set if the cluster's own archive has the same location.
	isShared bool
	// changed is when the leader last saw a new delta or owner, or began to look. An outage of the location resets it.
	changed time.Time

	// branch is the newest history of cluster as of the last full listing, or nil if it has none. doubt explains why
	// that history may continue in objects that cannot be used.
	cluster string
	branch  *catalog.Branch
	doubt   error
	// deltas holds the deltas that the store may still need, in order. newest is the last one that was listed.
	deltas []format.Delta
	newest format.Delta
	// lost holds the errors of the objects that cannot be used, by path.
	lost map[string]error
	// lostSince is when lost was last cleared.
	lostSince time.Time

	// listedOwner is the owner's FirstBranch at the last full listing.
	listedOwner  int
	listed       time.Time
	listingPause time.Duration
}

// openSource opens the location that the standby follows, and reads its owner.
func (s *Service) openSource(ctx context.Context) (*source, error) {
	src := &source{changed: time.Now(), lost: map[string]error{}}
	err := s.reopen(src)
	if err != nil {
		return nil, err
	}

	if src.owner, err = src.Owner(ctx); err != nil {
		return nil, err
	}
	if src.owner.Cluster == "" {
		return nil, fmt.Errorf("%s has no recorded owner: check the location, and that the source archives to it "+
			"with release %v or later", src.Store, version.Standbys)
	}
	src.isShared, err = s.archivesTo(ctx, src)
	return src, err
}

// reopen gives src a new connection to its location, and reads the keys again.
func (s *Service) reopen(src *source) (err error) {
	if src.Repository, err = s.open(cmp.Or(s.cfg.Location, s.member.Archive.Location)); err != nil {
		return err
	}

	src.Keys.IdentityFile = s.cfg.IdentityFile
	if err := src.Keys.ReadPublicKeys(s.cfg.PublicKeyFile); err != nil {
		return err
	}
	if s.cfg.Location != "" && !src.Keys.Verifies() {
		return nil
	}
	// The source may sign with this cluster's key. A former owner that has signed its archive never drops the check.
	return src.Keys.ReadSigningKey(s.member.Archive.SigningKeyFile)
}

func (s *Service) open(location string) (catalog.Repository, error) {
	if location == "" {
		return catalog.Repository{}, errors.New("this member has no location to follow: set --follow")
	}
	store, err := s.member.OpenLocation(location)
	return catalog.Repository{Store: store, Clock: s.member.Clock}, err
}

// archivesTo reports whether the cluster's own archive has the source's location. Two URLs can lead to one bucket, so
// it compares their ownership records.
func (s *Service) archivesTo(ctx context.Context, src *source) (bool, error) {
	location := s.member.Archive.Location
	if location == "" || s.cfg.Location == "" || s.cfg.Location == location {
		return location != "", nil
	}

	own, err := s.open(location)
	if err != nil {
		return false, err
	}
	o, err := own.Owner(ctx)
	if err != nil {
		return false, err
	}

	// The source's record is read before and after the other, because it may change in between.
	after, err := src.Owner(ctx)
	if err == nil && after.LastNumber != src.owner.LastNumber {
		err = fmt.Errorf("the owner of %s is changing", src.Store)
	}
	return o.Number == after.Number && o.Cluster == after.Cluster && o.Time.Equal(after.Time), err
}

// refreshOwner reads the owner again.
func (s *source) refreshOwner(ctx context.Context) error {
	o, err := s.RefreshOwner(ctx, s.owner)
	if err != nil {
		return err
	}

	if o.LastNumber != s.owner.LastNumber {
		s.changed = time.Now()
	}
	s.owner = o
	return nil
}

// followed returns the cluster to follow. That is the owner, unless its claim is not final.
func (s *source) followed() string {
	if n := len(s.owner.Displaced); n > 0 {
		return s.owner.Displaced[n-1]
	}
	return s.owner.Cluster
}

// isServedByOther reports whether a cluster other than the given one archives its own clients' writes to the location.
func (s *source) isServedByOther(cluster string) bool {
	o := s.owner
	return !s.isShared && s.followed() != cluster && !o.Follows && !o.Elsewhere && o.State != format.OwnerStopped
}

// elsewhereError explains that the location's owner does not archive to it.
func (s *source) elsewhereError() error {
	return fmt.Errorf("cluster %s was promoted from %s, but does not archive there: follow its own location, with "+
		"--follow or spec.bootstrap.restore.from; if it has none and is lost, take this location over",
		s.followed(), s.Store)
}

// list updates the deltas. at is the store's revision, and previous is the ID of the branch that it has followed so
// far. isWaiting is set if the last listing has not let the store reach the source's end.
func (s *source) list(ctx context.Context, at int64, previous string, isWaiting bool) error {
	pause := s.listingPause
	if isWaiting || s.newest.Path == "" {
		pause /= waitingFactor
	}
	isDue := s.cluster != s.followed() || s.listedOwner != s.owner.FirstBranch || time.Since(s.listed) >= pause

	var err error
	if !isDue && s.newest.Path != "" {
		var isEnough bool
		isEnough, err = s.listTail(ctx)
		isDue = err == nil && !isEnough && time.Since(s.listed) >= s.listingPause/waitingFactor
	}
	if isDue {
		err = s.listAll(ctx, at, previous)
	}

	// A delta without marks has a name that the tail may not show.
	final, ok := s.finalDelta()
	if ok && s.branch != nil && final.Branch == s.branch.Number && s.cluster == s.owner.Cluster {
		s.add([]format.Delta{final})
	}
	s.dropBefore(at)
	return err
}

// listTail adds the deltas after the newest one. isEnough is false if only a full listing can sort them out.
func (s *source) listTail(ctx context.Context) (isEnough bool, _ error) {
	deltas, isUsable, err := s.DeltasAfter(ctx, s.cluster, s.newest)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(deltas, func(d format.Delta) bool { return d.Branch != s.branch.Number }) {
		return false, nil
	}

	s.add(deltas)
	return isUsable, nil
}

func (s *source) add(deltas []format.Delta) {
	for _, d := range deltas {
		if d.Branch == s.branch.Number && d.Path > s.newest.Path {
			s.newest = d
		}
	}

	before := s.end()
	s.deltas = append(s.deltas, deltas...)
	slices.SortFunc(s.deltas, s.compare)
	s.deltas = slices.CompactFunc(s.deltas, format.Delta.Is)
	if !s.end().Is(before) {
		s.changed = time.Now()
	}
}

// compare orders deltas by the state at their end. At one revision, the branch's own deltas come last, because an
// inherited delta may have later changes to the users that a rollback has undone.
func (s *source) compare(a, b format.Delta) int {
	rank := func(d format.Delta) int {
		if d.Branch == s.branch.Number && strings.HasPrefix(d.Path, s.cluster) {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.End.Revision, b.End.Revision), rank(a)-rank(b), format.CompareDeltas(a, b))
}

// end returns the delta with the source's newest state, or the zero value.
func (s *source) end() format.Delta {
	if len(s.deltas) == 0 {
		return format.Delta{}
	}
	return s.deltas[len(s.deltas)-1]
}

// dropBefore forgets the deltas that end before the revision at, except for the newest state.
func (s *source) dropBefore(at int64) {
	end := s.end()
	s.deltas = slices.DeleteFunc(s.deltas, func(d format.Delta) bool { return d.End.Revision < at && !d.Is(end) })
}

// listAll replaces the branch and the deltas.
func (s *source) listAll(ctx context.Context, at int64, previous string) error {
	began := time.Now()
	c, err := s.RecentCatalog(ctx, s.followed())
	if err != nil {
		return err
	}

	end, changed := s.end(), s.changed
	s.cluster = s.followed()
	s.branch = nil
	s.deltas = nil
	s.newest = format.Delta{}
	// A former owner that has just been promoted again still has only its outdated branches.
	if n := len(c.Branches); n > 0 && c.Branches[n-1].Number >= s.owner.FirstBranch {
		s.branch = c.Branches[n-1]
		s.add(s.branch.Deltas)
	}
	if s.end().Is(end) {
		s.changed = changed
	}
	s.doubt = c.CheckEnd(s.branch)

	if err := s.addPredecessor(ctx, at, previous); err != nil {
		return err
	}
	if time.Since(s.lostSince) >= lostRetryInterval {
		clear(s.lost)
		s.lostSince = time.Now()
	}
	s.listedOwner = s.owner.FirstBranch
	s.listed = time.Now()
	s.listingPause = min(max(pausePerListing*time.Since(began), minListingPause), maxListingPause)
	return nil
}

// addPredecessor adds the last deltas of the cluster that the store has followed so far, if they lead from the revision
// at to the beginning of the new owner's branch. That happens if a third cluster lags behind a switchover.
func (s *source) addPredecessor(ctx context.Context, at int64, previous string) error {
	cluster := format.ClusterOfBranch(previous)
	if s.branch == nil || len(s.branch.OwnDeltas()) == 0 || cluster == "" || cluster == s.cluster {
		return nil
	}
	start := s.branch.OwnDeltas()[0].Start.Revision
	if start <= at {
		return nil
	}

	c, err := s.RecentCatalog(ctx, cluster)
	if err != nil || len(c.Branches) == 0 {
		return err
	}
	if chain, reached := catalog.Chain(c.Branches[len(c.Branches)-1].Deltas, at, start); reached == start {
		s.deltas = slices.Concat(chain, s.deltas)
		slices.SortFunc(s.deltas, s.compare)
	}
	return nil
}

// usable returns the deltas that are not known to be damaged.
func (s *source) usable(deltas []format.Delta) []format.Delta {
	return slices.DeleteFunc(slices.Clone(deltas), func(d format.Delta) bool { return s.lost[d.Path] != nil })
}

// revision returns the newest revision that the source is known to have archived.
func (s *source) revision() int64 { return s.end().End.Revision }

// finalDelta returns the delta with which the owner has released the location. ok is false unless there is one, and it
// is trusted.
func (s *source) finalDelta() (_ format.Delta, ok bool) {
	final, err := format.ParseDeltaName(s.owner.Cluster, s.owner.FinalDelta)
	return final, err == nil && s.Keys.TrustsDelta(final)
}
