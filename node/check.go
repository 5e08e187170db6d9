package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/listen"
)

// Check validates the settings and the files that they specify, without starting a member. It runs the steps that Start
// runs before it opens the data directory, and so returns the same errors and logs the same warnings. However, it opens
// no port and changes no file, so a member may be running with the same settings.
//
// Check is stricter than a start where the member would run but not work: if its own certificate is rejected by others,
// or its keys or locations for backups are unusable. It also rejects a name that differs from the stored name, because
// only the log shows whether that is a rename or the directory of another member.
func Check(cfg Config) error {
	cfg.Bind = listen.DryRun()
	cfg.Default()
	if err := cfg.Validate(); err != nil {
		return err
	}

	m := newMember(cfg)
	if err := m.prepare(); err != nil {
		return outcome.OneLine(err)
	}
	m.reportLoopback()

	err := errors.Join(
		m.withAdvice(m.checkDataDir()),
		m.checkStoredName(),
		m.servers.certs.CheckOwn(),
		m.checkBackupFiles(),
	)
	return outcome.OneLine(errors.Join(err, m.Stop(context.Background())))
}

// checkDataDir runs the checks of openDataDir that need no lock.
func (m *Member) checkDataDir() error {
	if err := datadir.Check(m.cfg.DataDir, m.cfg.Name); err != nil {
		return err
	}
	if m.cfg.Managed {
		return cmp.Or(m.findEtcd(), m.checkOtherFiles())
	}

	// Do not read etcd's database as findEtcd does, because etcd may still be running, and has then locked it.
	files, err := datadir.FindEtcd(vfs.OS(), m.cfg.DataDir)
	if files != (datadir.EtcdFiles{}) {
		m.cfg.Log.Info("found etcd's data, which a start converts: check it with the command check-conversion",
			"directory", m.cfg.DataDir)
	}
	return cmp.Or(err, m.checkOtherFiles())
}

// checkStoredName returns an error if the data directory has another name, unless the member begins a new cluster.
func (m *Member) checkStoredName() error {
	stored := datadir.PeekIdentity(vfs.OS(), m.cfg.DataDir).Name
	if stored == "" || stored == m.cfg.Name || m.cfg.ForceNewCluster {
		return nil
	}
	return fmt.Errorf("data directory %s belongs to member %q, not %q: correct --data-dir or --name; "+
		"to rename the member, check its settings with the old name", m.cfg.DataDir, stored, m.cfg.Name)
}

// checkBackupFiles reads the files that the archiver and a standby read when they begin to work. Opening a location
// sends no request to it.
func (m *Member) checkBackupFiles() error {
	var errs []error
	check := func(flag, value string, read func(string) error) {
		if value == "" {
			return
		}
		if err := read(value); err != nil {
			errs = append(errs, fmt.Errorf("the member would start, but could not use %s: %w", flag, err))
		}
	}
	open := func(location string) error {
		_, err := m.cfg.OpenLocation(location)
		return err
	}

	var keys format.Keys
	check("--archive", m.cfg.Archive.Location, open)
	check("--archive-signing-key", m.cfg.Archive.SigningKeyFile, keys.ReadSigningKey)
	check("--follow", m.cfg.Follow.Location, open)
	check("--follow-public-key", m.cfg.Follow.PublicKeyFile, keys.ReadPublicKeys)
	check("--follow-identity", m.cfg.Follow.IdentityFile, format.CheckIdentityFile)
	return errors.Join(errs...)
}
