package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// commandRows compare the commands of raftsman with the etcd commands that do the same job.
func commandRows() []broadRow {
	row := func(name string, data corpus, ours, theirs string) broadRow {
		return broadRow{name: "command " + name, clients: 1, data: data, do: runLine(ours, theirs)}
	}
	after := func(first step, r broadRow) broadRow {
		r.setUp = each(first)
		return r
	}
	restore := func(name string, ours ...string) broadRow {
		return broadRow{name: "command " + name, clients: 1, data: smallValues, do: restoreAndRead(ours...)}
	}

	const save = "etcdctl snapshot save $SAVED --endpoints=$URL"
	backUp := runLine("raftsman backup create --to=$SAVED --endpoints=$URL", save)
	saveSnapshot := runLine(save, save)
	same := func(name string, data corpus, args string) broadRow {
		return row(name, data, "raftsman "+args+" --endpoints=$URL", "etcdctl "+args+" --endpoints=$URL")
	}

	return []broadRow{
		row("version", corpus{}, "raftsman version", "etcdctl version"),
		same("get", mediumValues, "get $KEY"),
		same("get --prefix, 1,000 x 1.5 KB", mediumValues, "get --prefix "+mediumValues.prefix),
		row("status", corpus{}, "raftsman status --endpoints=$URLS", "etcdctl endpoint status --endpoints=$URLS"),
		// etcd has no such command, so its users add up a list.
		row("usage", largeValues, "raftsman usage --endpoints=$URL --prefix="+largeValues.prefix,
			"etcdctl get --endpoints=$URL --write-out=json --prefix "+largeValues.prefix),
		row("backup create", smallValues, "raftsman backup create --to=$NEW --endpoints=$URL",
			"etcdctl snapshot save $NEW --endpoints=$URL"),
		after(backUp, row("backup verify", smallValues, "raftsman backup verify --from=$SAVED",
			"etcdutl snapshot restore $SAVED --data-dir=$NEW")),
		after(backUp, restore("restore, until the first read", "restore", "--from")),
		after(saveSnapshot, restore("snapshot import, until the first read", "snapshot", "import")),
		same("put", corpus{}, "put command value"),
		same("del", corpus{}, "del command"),
	}
}

// restoreAndRead restores the session's saved copy to a single member, starts the member, and reads from it. The start
// counts because etcd builds its index then, whereas Raftsman builds its store during the restore. ours are Raftsman's
// arguments before the path of the copy.
func restoreAndRead(ours ...string) step {
	return func(ctx context.Context, s *session) error {
		c := s.cluster
		t := clusterTrial{settings: &c.settings.options, subject: c.system}
		command := commandLine(c.program, ours...)
		if t.isEtcd() {
			command = commandLine(c.settings.etcdutl, "snapshot", "restore")
		}

		_, err := t.restoreAtOnce(ctx, savedCopy{restore: append(command, s.savedPath())}, s.data.prefix, s.data.keys)
		return err
	}
}

// savedPath returns a path that stays the same during the session's row.
func (s *session) savedPath() string {
	return filepath.Join(s.cluster.Dir, strings.ReplaceAll(s.name, "/", "-"))
}

// runLine runs the command line for the session's system. It replaces the name of the program by its path, and also
// these variables:
//
//	$URL, $URLS  the client URL of one member, and those of all members
//	$KEY         a random key of the corpus
//	$NEW         a path that does not exist, and that is removed after the command
//	$SAVED       a path that stays the same during the row
func runLine(ours, theirs string) step {
	return func(ctx context.Context, s *session) error {
		c := s.cluster
		line := strings.Fields(ours)
		if c.system.Name == "etcd" {
			line = strings.Fields(theirs)
		}

		programs := map[string]string{
			"raftsman": c.program,
			"etcdctl":  c.settings.etcdctl,
			"etcdutl":  c.settings.etcdutl,
		}
		if programs[line[0]] == "" {
			return fmt.Errorf("--%s is missing: run make bench SUITE=broad", line[0])
		}

		variables := map[string]string{
			"URL":   c.URLs()[0],
			"URLS":  strings.Join(c.URLs(), ","),
			"NEW":   filepath.Join(c.Dir, "new"),
			"SAVED": s.savedPath(),
		}
		if len(s.keys) > 0 {
			variables["KEY"] = string(s.randomKey())
		}
		for i, word := range line {
			line[i] = os.Expand(word, func(name string) string { return variables[name] })
		}

		err := runCommand(ctx, commandLine(programs[line[0]], line[1:]...))
		return errors.Join(err, os.RemoveAll(variables["NEW"]))
	}
}
