package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/members"
)

// The bars of `bench standby`.
const (
	maxPause     = 5 * time.Second
	maxPromotion = 10 * time.Second
	// minSpeedup is how many times longer than a promotion a restore must take, with at least speedupGigabytes.
	minSpeedup       = 5
	speedupGigabytes = 4
)

// standbyTrial is one run of `bench standby`. The cluster of its lifecycleTrial is production.
type standbyTrial struct {
	lifecycleTrial
	// lagTime is how long the lag is observed.
	lagTime time.Duration

	// production serves the clients. other is its standby, a restored copy, or nil.
	production, other *members.Managed
	restoreTime       time.Duration
}

func parseStandby(args []string) (*standbyTrial, error) {
	o := &lifecycleOptions{}
	t := &standbyTrial{}
	t.lifecycleOptions = o
	t.settings = &o.options

	f := flag.NewFlagSet("bench standby", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.Float64Var(&o.gigabytes, "gigabytes", 4, "total size of the values")
	f.Int64Var(&o.mebibytes, "memory", 2048, "memory limit of each member in MiB; 0 for none, which does not need root")
	f.DurationVar(&o.measured, "measure", 10*time.Second, "duration of the writes at the highest rate, and of profiles")
	f.DurationVar(&t.lagTime, "lag", 30*time.Second, "duration of the writes at half of that rate")
	f.DurationVar(&o.settling, "settle", 30*time.Second, "maximum time to wait for idle members before a measurement")
	f.StringVar(&o.profiles, "profiles", "", "existing directory for CPU profiles of the standby in the part lag")
	f.StringVar(&o.root, "data-dir", "", dataDirUsage)
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	o.keys = keys(o.valuesIn(o.gigabytes))
	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unknown argument %q", f.Arg(0))
	case o.gigabytes < 0.001:
		return nil, errors.New("--gigabytes must be at least 0.001")
	case o.measured <= 0 || o.mebibytes < 0:
		return nil, errors.New("--measure must be positive, and --memory must not be negative")
	case t.lagTime < maxLag:
		return nil, fmt.Errorf("--lag must be at least %v, the bar for the lag", maxLag)
	}

	program, err := command(o.raftsman)
	t.subject = raftsman(program)
	return t, err
}

// standby measures the outages of a migration, a switchover and a failover, and the lag of a standby.
func standby(ctx context.Context, args []string) (err error) {
	t, err := parseStandby(args)
	if err != nil {
		return err
	}
	if err := t.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.root)) }()

	// Six members and two backups hold the values. The members also have their logs, and the history of the part lag.
	const copies, extraBytes = 2*members.Size + 2, 16e9
	if err := needSpace(t.root, copies*1.05e9*t.gigabytes+extraBytes); err != nil {
		return err
	}
	ctx, stop := guardSpace(ctx, t.root)
	defer stop()

	debug.SetGCPercent(400) // the load generator shares the cores with the members, and there is enough memory
	t.progress = timedProgress
	host := observeMachine()
	t.progress("%v", host)

	err = errors.Join(t.run(ctx), context.Cause(ctx))
	for _, m := range []*members.Managed{t.production, t.other} {
		if m != nil && err != nil {
			err = errors.Join(err, m.Tails())
		}
		if m != nil {
			err = errors.Join(err, m.Close())
		}
	}

	// If a part fails, the results up to then are still reported.
	fmt.Printf("\n%v; %d keys of %d KB; --memory %d\n\n", host, t.keys, objectBytes/1000, t.mebibytes)
	table := compare(runs{t.measurement}, nil, false)
	err = errors.Join(err, printTable(os.Stdout, "etcd", table))
	fmt.Printf("\n%s\n", verdicts(table))
	return err
}

func (t *standbyTrial) run(ctx context.Context) error {
	if err := t.createOther(ctx); err != nil {
		return err
	}
	if err := t.other.Form(ctx, admin.OpenRequest{}); err != nil {
		return err
	}
	t.exchangeSites()

	for _, p := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"load", t.load},
		{"migration", t.migrate},
		{"restore", t.restoreAndGrow},
		{"standby", t.createStandby},
		{"switchover", t.switchOver},
		{"lag", t.lags},
		{"promotion", t.failOver},
	} {
		if err := t.runPart(ctx, p.name, t.partLimit(), p.run); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

func (t *standbyTrial) location() string { return filepath.Join(t.root, "archive") }

func (t *standbyTrial) archiveFlag() string { return "--archive=" + t.location() }

// createOther creates the other cluster, whose members do not run yet.
func (t *standbyTrial) createOther(ctx context.Context, flags ...string) error {
	program, err := command(t.raftsman)
	if err != nil {
		return err
	}
	if t.profiles != "" {
		flags = slices.Concat(flags, t.subject.profiled)
	}

	t.other, err = members.NewManaged(ctx, program, t.root, members.Limits{Memory: t.memoryLimit()}, flags...)
	return err
}

func (t *standbyTrial) deleteOther() error {
	defer func() { t.other = nil }()
	return t.other.Close()
}

func (t *standbyTrial) groupOf(m *members.Managed) *group {
	return &group{Group: m.Group, system: t.subject, profiles: t.profiles}
}

// exchangeSites makes the other cluster production.
func (t *standbyTrial) exchangeSites() {
	t.production, t.other = t.other, t.production
	t.cluster = t.production.Limited
	t.group = t.groupOf(t.production)
}

// restBoth waits until the members of both clusters are idle.
func (t *standbyTrial) restBoth(ctx context.Context) error {
	if _, err := t.groupOf(t.other).settle(ctx, 500*time.Millisecond, t.settling); err != nil {
		return err
	}
	return t.rest(ctx)
}

// migrate copies production into a new cluster, cuts over, and deletes the source.
func (t *standbyTrial) migrate(ctx context.Context) error {
	const row = "migration"

	if err := t.createOther(ctx, t.archiveFlag()); err != nil {
		return err
	}
	if err := t.other.Form(ctx, admin.OpenRequest{Migration: true}); err != nil {
		return err
	}

	began := time.Now()
	if err := t.other.Migrate(ctx, &admin.Source{Endpoints: t.production.URLs()}); err != nil {
		return err
	}
	err := t.other.AwaitLeader(ctx, "the copy follows the source", func(s admin.Status) error {
		if s.Migration.Phase != admin.MigrationFollowing {
			return fmt.Errorf("%s; the store has %d MB", s.Migration.Describe(), s.StoreBytes/1e6)
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.record(figure{row, "copied and compared after", "s", 1, bar{}}, time.Since(began).Seconds())

	cutOver := func() error { return t.other.SetRole(ctx, admin.RoleRequest{}) }
	if err := t.moveWithoutLoss(ctx, row, cutOver); err != nil {
		return err
	}
	return t.deleteOther()
}

// awaitArchive waits until production's archive has a backup of its own, and all writes.
func (t *standbyTrial) awaitArchive(ctx context.Context) error {
	return t.production.AwaitLeader(ctx, "the archive is complete", func(s admin.Status) error {
		if a := s.Archive; a == nil || a.Until.IsZero() || a.NeedsBackup || a.Revision < s.Revision {
			return fmt.Errorf("the location has %.0f MB", members.Allocated(t.location())/1e6)
		}
		return nil
	})
}

// restoreAndGrow restores the archive to one member, and adds two more, as the operator does without a standby.
func (t *standbyTrial) restoreAndGrow(ctx context.Context) error {
	const row = "restore"

	if err := t.awaitArchive(ctx); err != nil {
		return err
	}
	if err := errors.Join(t.rest(ctx), t.createOther(ctx)); err != nil {
		return err
	}

	first := t.other.Members[0]
	began := time.Now()
	err := runCommand(ctx, commandLine(t.raftsman, "restore", "--managed", "--from="+t.location(),
		"--cluster-id="+t.other.ID, "--data-dir="+first.Dir, "--name="+first.Name,
		"--initial-advertise-peer-urls=http://"+first.Peer))
	if err != nil {
		return err
	}
	t.record(figure{row, "command", "s", 1, bar{}}, time.Since(began).Seconds())

	if err := t.other.Form(ctx, admin.OpenRequest{}); err != nil {
		return err
	}
	writes, err := probeUntilServed(ctx, row, t.other)
	if err != nil {
		return err
	}

	t.restoreTime = writes.servedByAll().Sub(began)
	t.record(figure{row, "three members serve after", "s", 1, bar{}}, t.restoreTime.Seconds())
	return errors.Join(writes.check(ctx, t.other, t.keys), t.deleteOther())
}

func (t *standbyTrial) createStandby(ctx context.Context) error {
	if err := t.createOther(ctx, t.archiveFlag()); err != nil {
		return err
	}

	began := time.Now()
	if err := t.other.Form(ctx, admin.OpenRequest{Standby: true}); err != nil {
		return err
	}
	if err := t.awaitStandby(ctx); err != nil {
		return err
	}
	t.record(figure{"new standby", "follows after", "s", 1, bar{}}, time.Since(began).Seconds())
	return nil
}

// awaitStandby waits until the other cluster follows production, and has all writes so far.
func (t *standbyTrial) awaitStandby(ctx context.Context) error {
	var revision int64
	err := t.production.AwaitLeader(ctx, "production has a leader", func(s admin.Status) error {
		revision = s.Revision
		return nil
	})
	if err != nil {
		return err
	}

	return t.other.AwaitLeader(ctx, "the standby has all writes", func(s admin.Status) error {
		switch {
		case s.Standby == nil:
			return errors.New("the cluster is not a standby")
		case s.Standby.Phase != admin.StandbyFollowing || s.Standby.Revision < revision:
			return fmt.Errorf("%s; the store has %d MB", s.Standby.Describe(), s.StoreBytes/1e6)
		}
		return nil
	})
}

// switchOver asks for the promotion, and then makes production a standby, as the guide does.
func (t *standbyTrial) switchOver(ctx context.Context) error {
	return t.moveWithoutLoss(ctx, "switchover", func() error {
		if err := t.other.SetRole(ctx, admin.RoleRequest{}); err != nil {
			return err
		}
		return t.production.SetRole(ctx, admin.RoleRequest{Standby: true})
	})
}

// moveWithoutLoss records the longest pause of the writes while request makes the other cluster production.
func (t *standbyTrial) moveWithoutLoss(ctx context.Context, row string, request func() error) error {
	if err := t.restBoth(ctx); err != nil {
		return err
	}

	p := startProbe(ctx, row, t.production, t.other)
	defer p.stop()

	// The writes continue after the move, because the new production then takes a backup.
	pause(ctx, probeMargin)
	if err := request(); err != nil {
		return err
	}
	if err := p.awaitServed(ctx, t.other); err != nil {
		return err
	}
	pause(ctx, probeMargin)

	writes := p.stop()
	t.record(figure{row, "longest pause of writes", "s", 2, ownAtMost(maxPause.Seconds())},
		writes.longestPause().Seconds())
	if err := errors.Join(writes.checkOrder(t.production), writes.check(ctx, t.other, t.keys)); err != nil {
		return err
	}

	t.record(figure{row, "writes checked, none lost", "", 0, bar{}}, float64(len(writes)))
	t.exchangeSites()
	return nil
}

// failOver kills production, and confirms the promotion at once. The standby then still has to find out that
// production is lost.
func (t *standbyTrial) failOver(ctx context.Context) error {
	const row = "promotion"

	if err := errors.Join(t.awaitStandby(ctx), t.restBoth(ctx), t.production.Kill()); err != nil {
		return err
	}

	began := time.Now()
	if err := t.other.SetRole(ctx, admin.RoleRequest{Confirmation: "production is lost"}); err != nil {
		return err
	}
	writes, err := probeUntilServed(ctx, row, t.other)
	if err != nil {
		return err
	}

	took := writes.servedByAll().Sub(began)
	t.record(figure{row, "three members serve after", "s", 2, ownAtMost(maxPromotion.Seconds())}, took.Seconds())

	speedup := figure{row, "sooner than the restore", "times", 1, bar{}}
	if t.gigabytes >= speedupGigabytes {
		speedup.bar = ownAtLeast(minSpeedup)
	}
	t.record(speedup, t.restoreTime.Seconds()/took.Seconds())
	return writes.check(ctx, t.other, t.keys)
}
