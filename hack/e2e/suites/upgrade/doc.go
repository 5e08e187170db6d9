// Package upgrade upgrades standalone clusters from the real programs of the releases in hack/upgrade/releases.txt,
// as docs/guides/upgrade.md describes: the latest release with a rolling upgrade and a rollback, and the earlier ones
// from their stopped clusters or their backups. The package has only tests, which need the repository's history:
//
//	make test-upgrade SHORT=yes    only from the latest release
//	make test-upgrade              from all releases, and also under the operator (root)
package upgrade
