package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// output is a JSON document that users read, with the function that encodes it.
type output struct{ name, file, function string }

// outputs lists the documents. A type that is the root of one document is only referred to by the later ones.
var outputs = []output{
	{"/v1/status", "api/admin/handler.go", "serveStatus"},
	{"/health", "node/server/health/health.go", "health"},
	{"/version", "node/server/health/health.go", "Register"},
	{"--result-file", "api/admin/shorten.go", "Encode"},
	{"raftsman inspect log", "cmd/raftsman/inspect.go", "inspectLog"},
	{"raftsman inspect store", "cmd/raftsman/inspect.go", "inspectStore"},
	{"raftsman backup list", "cmd/raftsman/backup_list.go", "newBackupListCommand"},
	{"raftsman status", "cmd/raftsman/status.go", "run"},
	{"raftsman usage", "cmd/internal/usage/usage.go", "Run"}, // also kubectl raft usage
	{"kubectl raft status", "cmd/kubectl-raft/status.go", "show"},
	{"kubectl raft status -A", "cmd/kubectl-raft/status.go", "list"},
	{"kubectl raft check", "cmd/kubectl-raft/status.go", "newCheckCommand"},
	{"kubectl raft logs", "cmd/kubectl-raft/read.go", "newLogsCommand"},
	{"kubectl raft backup", "cmd/kubectl-raft/change.go", "run"},
	{"kubectl raft clone", "cmd/kubectl-raft/clone.go", "newCloneCommand"},
}

// outputFlag is the method behind --output. Every function that calls it must be in outputs.
const outputFlag = "(*" + module + "cmd/internal/output.Format).Write"

// encoders maps the functions that encode JSON to the position of the value among their arguments.
var encoders = map[string]int{
	outputFlag:                        1,
	"encoding/json.Marshal":           0,
	"(*encoding/json.Encoder).Encode": 0,
	module + "api/admin.answer":       2,
}

// encodedValue is the argument of an encoder.
type encodedValue struct {
	ast.Expr
	info *types.Info
}

func printJSONFields() error {
	lines, err := jsonFields(outputs)
	if err != nil {
		return err
	}
	_, err = fmt.Print(strings.Join(lines, ""))
	return err
}

// jsonFields returns the sorted lines for some outputs. It reads the types from the source, because most of them are
// internal, and because a sample document would lack the fields that are empty.
func jsonFields(outputs []output) ([]string, error) {
	patterns := []string{"./cmd/..."}
	for _, o := range outputs {
		patterns = append(patterns, "./"+filepath.Dir(o.file))
	}
	loaded, err := load(".", packages.NeedTypes|packages.NeedSyntax|packages.NeedTypesInfo, patterns...)
	if err != nil {
		return nil, err
	}

	values := map[output]encodedValue{}
	for dir, p := range loaded {
		if err := findValues(dir, p, outputs, values); err != nil {
			return nil, err
		}
	}

	d := &describer{seen: map[string]string{}}
	for _, o := range outputs {
		value, ok := values[o]
		if !ok {
			return nil, fmt.Errorf("%s has no function %s that encodes the JSON of %s: "+
				"update the outputs in hack/tools/surface/json.go", o.file, o.function, o.name)
		}
		d.document(o.name, value)
	}
	slices.Sort(d.lines)
	return d.lines, nil
}

// findValues records in values what the functions of outputs encode. The last call in a function counts.
func findValues(dir string, p *packages.Package, outputs []output, values map[output]encodedValue) error {
	for _, file := range p.Syntax {
		path := dir + "/" + filepath.Base(p.Fset.Position(file.Pos()).Filename)
		function := ""
		for node := range ast.Preorder(file) {
			if declaration, ok := node.(*ast.FuncDecl); ok {
				function = declaration.Name.Name
			}
			call, ok := node.(*ast.CallExpr)
			if !ok {
				continue
			}
			callee := typeutil.StaticCallee(p.TypesInfo, call)
			if callee == nil {
				continue
			}

			position, encodes := encoders[callee.FullName()]
			i := slices.IndexFunc(outputs, func(o output) bool { return o.file == path && o.function == function })
			switch {
			case encodes && i >= 0:
				values[outputs[i]] = encodedValue{call.Args[position], p.TypesInfo}
			case callee.FullName() == outputFlag:
				return fmt.Errorf("%s: add the function %s to the outputs in hack/tools/surface/json.go",
					path, function)
			}
		}
	}
	return nil
}

// describer lists the fields of Go types by the rules of encoding/json. Paths are written as in jq.
type describer struct {
	owner string
	lines []string
	// seen maps the root types of the earlier documents, and the types that are being described, to their places.
	seen map[string]string
}

func (d *describer) document(name string, value encodedValue) {
	d.owner = name
	root := value.info.TypeOf(value.Expr)
	d.add(".", d.describe("", root))
	d.seen[strings.TrimPrefix(root.String(), "*")] = name

	// The keys of a map literal are fields too.
	if literal, ok := value.Expr.(*ast.CompositeLit); ok {
		for _, element := range literal.Elts {
			if pair, ok := element.(*ast.KeyValueExpr); ok && value.info.Types[pair.Key].Value != nil {
				path := "." + constant.StringVal(value.info.Types[pair.Key].Value)
				d.add(path, d.describe(path, value.info.TypeOf(pair.Value)))
			}
		}
	}
}

func (d *describer) add(path, details string) {
	d.lines = append(d.lines, fmt.Sprintf("JSON field | %s | %s | %s\n", d.owner, path, details))
}

// describe returns the JSON type of the value at a path, and adds the fields inside that value.
func (d *describer) describe(path string, t types.Type) string {
	t = types.Unalias(t)
	if named, ok := t.(*types.Named); ok && named.Obj().Pkg() != nil {
		from := named.Obj().Pkg().Path()
		isResource := strings.HasPrefix(from, "k8s.io/") || from == module+"api/v1beta1" // its CRD has the fields
		_, isStruct := t.Underlying().(*types.Struct)

		switch {
		case d.seen[t.String()] != "":
			return "(as " + d.seen[t.String()] + ")"
		case hasMethod(t, "MarshalJSON") || (isResource && isStruct):
			return named.Obj().Name()
		case hasMethod(t, "MarshalText"):
			return "string"
		}
		d.seen[t.String()] = cmp.Or(path, ".")
		defer delete(d.seen, t.String())
	}

	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return d.describe(path, t.Elem())
	case *types.Slice:
		if types.Identical(t.Elem().Underlying(), types.Typ[types.Byte]) {
			return "base64"
		}
		return "list of " + d.describe(cmp.Or(path, ".")+"[]", t.Elem())
	case *types.Array:
		return "list of " + d.describe(cmp.Or(path, ".")+"[]", t.Elem())
	case *types.Map:
		return "map of " + d.describe(cmp.Or(path, ".")+"[]", t.Elem())
	case *types.Struct:
		d.fields(path, t)
		return "object"
	case *types.Basic:
		if t.Info()&types.IsInteger != 0 {
			return "integer"
		}
		return t.Name()
	}
	return "any"
}

func (d *describer) fields(path string, object *types.Struct) {
	for i := range object.NumFields() {
		field := object.Field(i)
		tag := reflect.StructTag(object.Tag(i)).Get("json")
		name, options, _ := strings.Cut(tag, ",")

		switch {
		case tag == "-":
		case field.Embedded() && name == "":
			if inlined := d.describe(path, field.Type()); inlined != "object" {
				d.add(path+".("+field.Name()+")", inlined)
			}
		case field.Exported():
			child := path + "." + cmp.Or(name, field.Name())
			details := d.describe(child, field.Type())
			if options != "" { // omitempty, omitzero and string all change what a program reads
				details += "; " + options
			}
			d.add(child, details)
		}
	}
}

func hasMethod(t types.Type, name string) bool {
	return types.NewMethodSet(types.NewPointer(t)).Lookup(nil, name) != nil
}
