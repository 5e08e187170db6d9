package resource

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// The operator also manages members of the previous release, which reject flags and request fields that they do not
// know. TestMemberContract therefore fails if the operator can use a flag or field that is not listed in the
// hand-written file testdata/member-contract.txt. That file explains the rules.
func TestMemberContract(t *testing.T) {
	const file, firstRelease = "testdata/member-contract.txt", "0.2"
	used := append(flagsInSource(t), adminRequests()...)

	var listed []string
	for line := range strings.Lines(readText(t, file)) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] == "#" {
			continue
		}

		release, item := words[0], words[1]
		listed = append(listed, item)
		if release != firstRelease && len(words) == 2 {
			t.Errorf("%s does not explain why members older than %s never receive %s", file, release, item)
		}
		if !slices.Contains(used, item) {
			t.Errorf("the operator no longer uses %s: remove it from %s, but let members accept it for one more "+
				"release, because the operator may be rolled back", item, file)
		}
	}

	for _, item := range used {
		if !slices.Contains(listed, item) {
			t.Errorf("%s is new, and members of the previous release reject it: use it only if the cluster version "+
				"or a new field of the spec calls for it, and add it to %s", item, file)
		}
	}
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// flagsInSource returns all flags that this package passes to members and Jobs, as FILE:FLAG. It scans the source code,
// because no sample RaftCluster enables every optional flag.
func flagsInSource(t *testing.T) (flags []string) {
	t.Helper()
	literal := regexp.MustCompile(`"(--[a-z0-9-]+)`)
	files, _ := filepath.Glob("*.go") // the pattern is valid
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, match := range literal.FindAllStringSubmatch(readText(t, file), -1) {
			flags = append(flags, file+":"+match[1])
		}
	}
	return flags
}

// adminRequests returns the fields of all requests that admin.Client can send, as METHOD.FIELD.
func adminRequests() (fields []string) {
	for method := range reflect.TypeFor[admin.Client]().Methods() {
		for in := range method.Type.Ins() {
			if strings.HasSuffix(in.Name(), "Request") {
				fields = append(fields, jsonFields(method.Name, in)...)
			}
		}
	}
	return fields
}

// jsonFields returns the dotted JSON paths of all leaf fields in the type, prefixed with path.
func jsonFields(path string, of reflect.Type) (fields []string) {
	switch of.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return jsonFields(path, of.Elem())
	case reflect.Struct:
		for f := range of.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			fields = append(fields, jsonFields(path+"."+cmp.Or(name, f.Name), f.Type)...)
		}
		return fields
	}
	return []string{path}
}
