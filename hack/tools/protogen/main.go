// Command protogen generates the Go code of the repository's .proto files, without protoc. `make generate` runs it in
// this directory. Its argument is the directory below which it writes the files, at their paths in the repository.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	_ "github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-openapiv2/options" // etcd's files import it
	_ "go.etcd.io/etcd/api/v3/version"                                         // keeps the module in go.mod
	_ "google.golang.org/genproto/googleapis/api/annotations"                  // the routes of the gateway
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/pluginpb"
)

const repository = "../../.."

var (
	sources = []string{
		"node/server/etcdapi/v3electionpb/v3election.proto",
		"node/server/etcdapi/v3lockpb/v3lock.proto",
	}
	// plugins are tools of this module.
	plugins = []string{"protoc-gen-go", "protoc-gen-go-grpc", "protoc-gen-grpc-gateway"}
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: protogen DIRECTORY")
		os.Exit(2)
	}

	if err := generate(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "protogen:", err)
		os.Exit(1)
	}
}

func generate(out string) error {
	request, err := compile()
	if err != nil {
		return err
	}

	for _, plugin := range plugins {
		if err := runPlugin(plugin, request, out); err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
	}
	return nil
}

// compile returns the encoded request for the plugins.
func compile() ([]byte, error) {
	etcdDir, err := goCommand(nil, "list", "-m", "-f", "{{.Dir}}", "go.etcd.io/etcd/api/v3")
	if err != nil {
		return nil, err
	}

	compiler := protocompile.Compiler{
		Resolver:       resolver(strings.TrimSpace(string(etcdDir))),
		SourceInfoMode: protocompile.SourceInfoStandard, // with the comments
	}
	files, err := compiler.Compile(context.Background(), sources...)
	if err != nil {
		return nil, err
	}

	request := &pluginpb.CodeGeneratorRequest{FileToGenerate: sources, Parameter: new("paths=source_relative")}
	added := map[string]bool{}
	for _, file := range files {
		addWithImports(request, file, added)
	}
	return proto.Marshal(request)
}

// resolver finds etcd's files in its module, ours in the repository, and all others in this program.
func resolver(etcdDir string) protocompile.ResolverFunc {
	return func(path string) (protocompile.SearchResult, error) {
		if linked, err := protoregistry.GlobalFiles.FindFileByPath(path); err == nil {
			return protocompile.SearchResult{Desc: linked}, nil
		}

		name := filepath.Join(repository, path)
		if rest, ok := strings.CutPrefix(path, "etcd/api/"); ok {
			name = filepath.Join(etcdDir, rest)
		}
		text, err := os.ReadFile(name)
		return protocompile.SearchResult{Source: bytes.NewReader(text)}, err
	}
}

// addWithImports adds a file after the files that it imports, as plugins expect.
func addWithImports(request *pluginpb.CodeGeneratorRequest, file protoreflect.FileDescriptor, added map[string]bool) {
	if added[file.Path()] {
		return
	}
	added[file.Path()] = true

	for i := range file.Imports().Len() {
		addWithImports(request, file.Imports().Get(i).FileDescriptor, added)
	}
	request.ProtoFile = append(request.ProtoFile, protodesc.ToFileDescriptorProto(file))
}

func runPlugin(plugin string, request []byte, out string) error {
	encoded, err := goCommand(request, "tool", plugin)
	if err != nil {
		return err
	}

	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(encoded, &response); err != nil {
		return err
	}
	if response.GetError() != "" {
		return errors.New(response.GetError())
	}

	for _, file := range response.GetFile() {
		name := filepath.Join(out, file.GetName())
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, []byte(file.GetContent()), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// goCommand runs the go command with the given input, and returns its output.
func goCommand(input []byte, args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = os.Stderr
	return cmd.Output()
}
