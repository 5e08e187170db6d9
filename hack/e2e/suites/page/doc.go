// Package page tests the live page of `raftsman local` in Chromium, with real members, and takes the pictures for the
// documentation. The package has only tests. Run them with `make test-page` and `make screenshots`.
package page
