package settings

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// This file adds support for etcd's YAML configuration file (--config-file) to `raftsman node`. Each key in the file is
// translated to the flag that it corresponds to.

// overriddenByFile is the advice for etcd flags and variables that are ignored because a configuration file is used.
const overriddenByFile = "as in etcd, --config-file replaces etcd's flags and variables: move the setting to that file"

// sectionFlags maps the nested keys of etcd's configuration file to flag names. All other keys are at the top level,
// and have the same names as their flags.
var sectionFlags = map[string]string{
	"client-transport-security.cert-file":        "cert-file",
	"client-transport-security.key-file":         "key-file",
	"client-transport-security.client-cert-file": "client-cert-file",
	"client-transport-security.client-key-file":  "client-key-file",
	"client-transport-security.client-cert-auth": "client-cert-auth",
	"client-transport-security.trusted-ca-file":  "trusted-ca-file",
	"client-transport-security.auto-tls":         "auto-tls",
	"client-transport-security.allowed-hostname": "client-cert-allowed-hostname",
	// etcd has no flag for this key. Map it to the same flag as the key above, so that it is rejected too: silently
	// ignoring it would drop an access restriction.
	"client-transport-security.allowed-cn": "client-cert-allowed-hostname",

	"peer-transport-security.cert-file":                    "peer-cert-file",
	"peer-transport-security.key-file":                     "peer-key-file",
	"peer-transport-security.client-cert-file":             "peer-client-cert-file",
	"peer-transport-security.client-key-file":              "peer-client-key-file",
	"peer-transport-security.client-cert-auth":             "peer-client-cert-auth",
	"peer-transport-security.trusted-ca-file":              "peer-trusted-ca-file",
	"peer-transport-security.auto-tls":                     "peer-auto-tls",
	"peer-transport-security.allowed-cn":                   "peer-cert-allowed-cn",
	"peer-transport-security.allowed-hostname":             "peer-cert-allowed-hostname",
	"peer-transport-security.skip-client-san-verification": "peer-skip-client-san-verification",

	"discovery-config.client.endpoints": "discovery-endpoints",
	"discovery-config.token":            "discovery-token",
}

// applySources applies the environment variables and the configuration file on top of the command line.
//
// As in etcd, a configuration file replaces all etcd flags and variables, even those that it does not mention.
// Raftsman-specific flags still apply, and RAFTSMAN_* variables set any flags that remain unset.
func (s *Settings) applySources() error {
	given := givenFlags(s.env.flags)

	err := s.env.apply() // the path of the file may come from a variable
	path := s.configFile
	if path == "" {
		return err
	}

	// A flag cannot be unset, so start over with fresh flags.
	s.bind(&cobra.Command{}, s.program)
	s.env.file = path

	var errs []error
	for f, values := range given {
		errs = append(errs, s.env.keepOwnFlag(f, values))
	}
	return errors.Join(errors.Join(errs...), s.env.applyFile(), s.env.apply())
}

// givenFlags returns the flags that are set, with copies of their values.
func givenFlags(flags *pflag.FlagSet) map[*pflag.Flag][]string {
	given := map[*pflag.Flag][]string{}
	flags.Visit(func(f *pflag.Flag) {
		given[f] = []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			given[f] = list.GetSlice()
		}
	})
	return given
}

// keepOwnFlag reapplies a flag from the original command line, unless it is an etcd flag, which the configuration file
// replaces.
func (e environment) keepOwnFlag(f *pflag.Flag, values []string) error {
	if isEtcdFlag(f) {
		e.overrideByFile(f, "--"+f.Name)
		return nil
	}

	for _, value := range values {
		if err := e.flags.Set(f.Name, value); err != nil {
			return err
		}
	}
	return nil
}

// overrideByFile records a warning for a flag or a variable that the configuration file replaces.
func (e environment) overrideByFile(f *pflag.Flag, name string) {
	if f.Name != "config-file" {
		e.ignore(name, overriddenByFile)
	}
}

// applyFile sets the flags from the configuration file. The error lists every key that must be changed.
func (e environment) applyFile() error {
	content, err := os.ReadFile(e.file)
	if err != nil {
		return fmt.Errorf("cannot read --config-file: %w", err)
	}

	root, err := parseDocument(content)
	switch {
	case err != nil:
		return fmt.Errorf("--config-file %s: %w", e.file, err)
	case isNull(root):
		e.ignore("--config-file", "the file has no settings, so the defaults apply: check "+e.file)
		return nil
	case root.Kind != yaml.MappingNode:
		return fmt.Errorf("--config-file %s must be YAML with lines such as `name: a`; "+
			"load a file with ETCD_* variables into the environment instead", e.file)
	}
	return e.applySection("", root)
}

// parseDocument returns the root of the file's only YAML document. Anything after that document is an error, because
// its settings would have no effect.
func parseDocument(content []byte) (*yaml.Node, error) {
	root := &yaml.Node{}
	documents := yaml.NewDecoder(bytes.NewReader(content))
	for isFirst := true; ; isFirst = false {
		var document yaml.Node
		err := documents.Decode(&document)

		switch {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil && root.Column > 1 && root.Style != yaml.FlowStyle: // a key further left ends the document
			return nil, fmt.Errorf("give all top-level keys the same indentation: %w", err)
		case err != nil && bytes.Contains(content, []byte("\n\t")):
			return nil, fmt.Errorf("YAML does not allow tabs at the start of a line: use spaces: %w", err)
		case err != nil:
			return nil, fmt.Errorf("the file is not valid YAML: %w", err)
		case isFirst:
			root = document.Content[0]
		case !isNull(document.Content[0]):
			return nil, fmt.Errorf("the file has a second YAML document: remove the --- in line %d, "+
				"or the settings after it", document.Line)
		}
	}
}

func isNull(node *yaml.Node) bool { return node.ShortTag() == "!!null" }

// applySection applies the keys of a mapping. prefix is the section's key with a dot, or "" for the whole file.
func (e environment) applySection(prefix string, section *yaml.Node) error {
	e.dropRepeatedKeys(prefix, section)
	var values map[string]yaml.Node
	if err := section.Decode(&values); err != nil { // this also resolves the merge key, <<
		return fmt.Errorf("--config-file %s: %w", e.file, err)
	}

	var errs []error
	for _, key := range slices.Sorted(maps.Keys(values)) {
		// Keys are case-insensitive in etcd too.
		errs = append(errs, e.applyKey(prefix+strings.ToLower(key), new(values[key])))
	}
	return errors.Join(errs...)
}

// dropRepeatedKeys keeps only the last value of each key, as etcd does. The library would reject the section.
func (e environment) dropRepeatedKeys(prefix string, section *yaml.Node) {
	var kept []*yaml.Node
	seen := map[string]bool{}
	for _, pair := range slices.Backward(slices.Collect(slices.Chunk(section.Content, 2))) {
		key := pair[0].Value
		if seen[key] && key != "<<" {
			e.ignore("the earlier "+prefix+key+" in "+e.file,
				"as in etcd, only the last value counts: remove the others")
			continue
		}
		seen[key] = true
		kept = append(kept, pair...)
	}
	section.Content = kept
}

// applyKey applies one key, such as name or peer-transport-security.cert-file.
func (e environment) applyKey(key string, value *yaml.Node) error {
	source := key + " in " + e.file
	value = cmp.Or(value.Alias, value)
	f := e.flagOfKey(key)

	switch {
	case isNull(value):
		return nil
	case isSection(key) && value.Kind == yaml.MappingNode:
		return e.applySection(key+".", value)
	case isSection(key):
		return fmt.Errorf("%s %w", source, wrongType(value, "a section with keys and values"))
	case f == nil:
		e.ignore(source, "this key has no effect: check its spelling and its section; "+
			"Raftsman's own settings need flags or "+variablePrefix+"* variables")
		return nil
	}

	text, err := flagText(f, value)
	if err != nil {
		return fmt.Errorf("%s %w", source, err)
	}

	// Skip empty values, which templates use for unset keys. auth-token is the only key for which an empty value has a
	// meaning in etcd.
	if text == "" && f.Name != "auth-token" {
		return nil
	}
	return e.setTo(f, source, text)
}

func isSection(key string) bool {
	return hasWord("client-transport-security peer-transport-security discovery-config discovery-config.client", key)
}

// flagOfKey returns the flag that the key sets, or nil. Like etcd, it ignores TLS settings outside their sections.
func (e environment) flagOfKey(key string) *pflag.Flag {
	if name, ok := sectionFlags[key]; ok {
		return e.flags.Lookup(name)
	}

	f := e.flags.Lookup(key)
	if f == nil || !isEtcdFlag(f) || slices.Contains(slices.Collect(maps.Values(sectionFlags)), f.Name) {
		return nil
	}
	return f
}

// flagText converts a value from the file to the flag's command-line syntax. The error continues a sentence that begins
// with the key.
func flagText(f *pflag.Flag, value *yaml.Node) (string, error) {
	takesList := f.Hidden || hasWord("URL URLs names", f.Value.Type()) ||
		hasWord("advertise-client-urls initial-cluster", f.Name)

	items := []*yaml.Node{value}
	if value.Kind == yaml.SequenceNode && (takesList || len(value.Content) == 0) {
		items = value.Content
	}

	var texts []string
	for _, item := range items {
		item = cmp.Or(item.Alias, item)
		switch {
		case item.Kind != yaml.ScalarNode && takesList:
			return "", wrongType(item, "a value or a list of values, written as for --"+f.Name)
		case item.Kind != yaml.ScalarNode:
			return "", wrongType(item, "a single value, written as for --"+f.Name)
		}

		text, err := scalarText(f, item)
		if err != nil {
			return "", err
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ","), nil
}

func wrongType(value *yaml.Node, want string) error {
	kinds := map[yaml.Kind]string{yaml.MappingNode: "mapping", yaml.SequenceNode: "list", yaml.ScalarNode: "value"}
	return fmt.Errorf("has a %s in line %d, but must be %s", kinds[value.Kind], value.Line, want)
}

// scalarText returns a scalar as etcd reads it, which is by the rules of YAML 1.1: no is a boolean, and 010 is 8.
//
// It rejects a name or a path that this reading changes, because neither spelling is safe. With `data-dir: 01`, a
// member that has run before has its data in 1, and would start empty in 01.
func scalarText(f *pflag.Flag, node *yaml.Node) (string, error) {
	var isTrue bool
	var number float64
	text := node.Value
	switch {
	case isNull(node):
		return "", nil
	case node.Style != 0: // quoted
	case node.Decode(&isTrue) == nil:
		text = strconv.FormatBool(isTrue)
	case node.Decode(&number) != nil:
	case f.Value.Type() == "duration": // in etcd's file, a duration is a number of nanoseconds
		text = time.Duration(number).String()
	case number < 1<<53 || node.ShortTag() == "!!float": // a larger integer would be rounded
		text = strconv.FormatFloat(number, 'f', -1, 64)
	}

	isText := hasWord("string names", f.Value.Type()) && !f.Hidden && f.Name != "auto-compaction-retention"
	if isText && text != node.Value {
		return "", fmt.Errorf("is %[1]s, which YAML reads as %[2]s: write '%[1]s', "+
			"or '%[2]s' if the member has already run with this file", node.Value, text)
	}
	return text, nil
}
