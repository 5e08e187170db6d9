package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/cmd/internal/revert"
	"raftsman.dev/node/nodetest"
)

// This file has the cases from revertCases (see revert_test.go) for how the keys are selected and the plan is shown.

// putAll writes the keys in one revision, and returns that revision.
func (s revertStore) putAll(value string, keys ...string) int64 {
	return s.write(nodetest.Ops(len(keys), func(i int) *pb.RequestOp { return nodetest.OpPut(keys[i], value) })...)
}

// requireKeys checks that exactly the given keys exist.
func (s revertStore) requireKeys(value string, keys ...string) {
	s.Helper()
	want := map[string]keyContent{}
	for _, key := range keys {
		want[key] = keyContent{exists: true, value: value}
	}
	s.requireContents(want)
}

// revertSelectedKeys combines prefixes, exact keys and exclusions in one plan.
func revertSelectedKeys(s revertStore) {
	selected := []string{"a/1", "a/x/keep", "c,d/1", "ns/shop"}
	good := s.putAll("secret", append([]string{"a/2", "a/x/y/1", "b/1", "ns/shop-preview"}, selected...)...)
	s.deleteAll()

	const flags = "--prefix a/ --prefix a/x/ --prefix c,d/ --exact-key ns/shop " +
		"--exclude-key a/2 --exclude-prefix a/x/y/"
	s.requireRevert(flags, exitOK, "deleted 4 keys")
	s.requireRevert(fmt.Sprint(flags, " -y --to-revision ", good), exitOK,
		"Reverted 4 keys", "--exclude-key a/2 --exclude-prefix a/x/y/ --prefix a/ --prefix a/x/")
	s.requireKeys("secret", selected...)
	s.requireRevert(fmt.Sprint("--prefix typo/ --to-revision ", good), exitOK, "check the spelling")
}

// revertShowsEveryDirectory hides a key that was deleted on purpose among many lost keys. The plan must reveal it.
func revertShowsEveryDirectory(s revertStore) {
	const binding = "t/rolebindings/kube-system/admin"
	s.fill("t/configmaps/shop/", 10, "secret")
	s.fill("t/secrets/shop/", 100, "secret")
	good := s.putAll("secret", binding)
	s.deleteAll()
	flags := fmt.Sprint("--deleted-only --dry-run --to-revision ", good)

	s.requireRevert(flags+" --prefix t/", exitOK, `By directory:
  "t/configmaps/shop/": create 10
  "t/rolebindings/kube-system/": create 1
  "t/secrets/shop/": create 100
To list every key, add --show-keys.`)
	s.requireRevert(flags+" --prefix t/ --show-keys", exitOK, `create "`+binding, `create "t/secrets/shop/000099"`)
	s.requireRevert(flags+" --prefix t/ --exclude-prefix t/secrets/", exitOK, `    "`+binding)

	// With too many directories, the deepest level is counted in its parents.
	for i := range 3 {
		var keys []string
		for user := range 100 {
			keys = append(keys, fmt.Sprintf("t/users/%d-%d/name", i, user))
		}
		s.putAll("secret", keys...)
	}
	s.requireRevert(fmt.Sprint("--prefix t/ --dry-run --to-revision ", good), exitOK, `not listed:
  "t/configmaps/": create 10
  "t/rolebindings/": create 1
  "t/secrets/": create 100
  "t/users/": delete 300
`)
}

// revertShowsValuesAndJSON checks --show-value and --output json.
func revertShowsValuesAndJSON(s revertStore) {
	good := s.write(nodetest.OpPut("p/\xff", "secret"), nodetest.OpPut("p/b", "old\x1b"), nodetest.OpPut("p/e", ""))
	bad := s.write(nodetest.OpDelete("p/c", "q"), nodetest.OpPut("p/b", "new"))
	flags := fmt.Sprint("--prefix p/ --dry-run --show-value p/b --show-value p/e --to-revision ", good)

	s.requireRevert(flags+" --show-value p/x", exitOK, `Values of "p/b":
  current:  "new"
  reverted: "old\x1b"
Values of "p/e":
  current:  no such key
  reverted: ""
The key "p/x" is not in the plan.`)

	s.requireJSON(flags, fmt.Sprintf(`{
		"keys": [
			{"action": "change", "key": "p/b", "currentValueBase64": "bmV3", "revertedValueBase64": "b2xkGw=="},
			{"action": "create", "key": "p/e", "revertedValueBase64": ""},
			{"action": "create", "key": "p/\ufffd", "keyBase64": "cC//"}
		],
		"summary": {
			"fromRevision": %d, "toRevision": %d, "create": 2, "change": 1, "delete": 0, "skip": 0,
			"directories": [{"name": "p/", "create": 2, "change": 1, "delete": 0, "skip": 0}]
		}}`, bad, good))
	s.requireJSON(flags+" --exclude-prefix p/b --exclude-prefix p/e --exclude-prefix p/\xff", fmt.Sprintf(`{
		"keys": [],
		"summary": {
			"fromRevision": %d, "toRevision": %d, "create": 0, "change": 0, "delete": 0, "skip": 0, "directories": []
		}}`, bad, good))
}

// requireJSON checks that the standard output consists of the wanted JSON value.
func (s revertStore) requireJSON(flags, wantText string) {
	s.Helper()
	var out strings.Builder
	s.stderr = &strings.Builder{}
	if code := s.revert(&out, flags+" -o json"); code != exitOK {
		s.Fatalf("%s: exit code = %d, want 0:\n%s", flags, code, s.stderr)
	}

	var got, want any
	nodetest.NoError(s, json.Unmarshal([]byte(out.String()), &got))
	nodetest.NoError(s, json.Unmarshal([]byte(wantText), &want))
	if !reflect.DeepEqual(got, want) {
		s.Errorf("%s: the plan is:\n%s\nwant:\n%s", flags, &out, wantText)
	}
}

// A compacted state comes from a temporary copy, which is removed before the prompt, and also after an error.
func TestRevertFromTheArchive(t *testing.T) {
	original := nodetest.StartCluster(t, nil, "a")
	s := revertStore{T: t, conn: original.Dial("a")}
	good := s.putAll("secret", "p/a", "p/b")
	backups := t.TempDir()
	wantOutput(t, "raftsman backup create --to "+backups+" --endpoints "+original.Member("a").ClientAddress(), "")
	restored, _ := startRestoredCopy(t, backups)
	noted := s.nextSecond()
	bad := s.deleteAll()

	var points []revert.Point
	copies := 0
	s.restore = func(_ context.Context, p revert.Point) (revert.Copy, error) {
		points = append(points, p)
		copies++
		remove := func() error {
			copies--
			return nil
		}
		cluster := revert.Cluster{Name: "copy", Conn: restored.Dial("b")}
		return revert.Copy{Cluster: cluster, Revision: good, Remove: remove}, nil
	}
	s.beforeAnswer = func() {
		if copies != 0 {
			t.Errorf("%d copies exist at the prompt, want 0", copies)
		}
	}

	byRevision := fmt.Sprint("--prefix p/ --to-revision ", good)
	s.requireRevert(byRevision+" --dry-run", exitOK, "create 2 keys")
	s.compact(bad)
	s.requireRevert("--prefix p/", exitOK, "then reads the archive")
	s.requireRevert(byRevision+" --dry-run", exitOK, "restored from the archive", "create 2 keys")
	s.requireRevert(byRevision+" --kubernetes-namespace shop", exitError, "has no key")
	s.input = "y\n"
	s.requireRevert("--prefix p/ --to-time "+noted, exitOK, byRevision+" --keep-after")
	s.requireKeys("secret", "p/a", "p/b")

	if len(points) != 3 || points[0].Revision != good || points[2].Time.IsZero() || copies != 0 {
		t.Errorf("the restored points are %+v, and %d copies remain; want two revisions, a time, and 0", points, copies)
	}

	s.restore = func(context.Context, revert.Point) (revert.Copy, error) { return revert.Copy{}, errors.New("no room") }
	s.requireRevert(byRevision, exitError, "nothing was changed: no room", "--from COPY")
}
