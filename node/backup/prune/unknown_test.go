package prune_test

import (
	"path"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

func TestExtraFilesAreKeptAndReported(t *testing.T) {
	for _, name := range []string{"data/x-1.db.lz4", "SHA256SUMS"} {
		f := catalogtest.New(t)
		f.AddBackup("a", "own", 10, 30*day)
		object := path.Join(testCluster, name)
		f.Put(object, []byte("data"), 0)
		f.WantRoutes(map[catalog.Point]string{{}: "a+0=10"})
		catalogtest.WantContains(t, f.UnusedWarnings(catalog.Point{}), object)

		f.Put(object, []byte("data"), prune.OrphanAge+day)
		f.Prune(f.AddBackup("b", "own", 20, 0), 1)
		f.WantBackups("b")
		findings, _ := f.Check(0)
		catalogtest.WantContains(t, findings.Warnings, object)
	}
}
