package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"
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

// applySettings applies the environment variables and the configuration file on top of the command line. It returns the
// command whose flags hold the result, which is a new command if there is a configuration file.
//
// As in etcd, a configuration file replaces all etcd flags and variables, even those that it does not mention.
// Raftsman-specific flags still apply, and RAFTSMAN_* variables set any flags that remain unset.
func (o *nodeOptions) applySettings(cmd *cobra.Command) (*cobra.Command, error) {
	given := givenFlags(cmd.Flags())

	err := o.env.apply() // the path of the file may come from a variable
	path := o.configFile
	if path == "" {
		return cmd, err
	}

	// A flag cannot be unset, so start over with fresh options and flags.
	*o = *newNodeOptions(o.cfg.Program)
	cmd = o.command()
	o.env.file = path

	var errs []error
	for f, values := range given {
		errs = append(errs, o.env.keepOwnFlag(f, values))
	}
	return cmd, errors.Join(errors.Join(errs...), o.env.applyFile(), o.env.apply())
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

	var settings map[string]any
	keepDigits := func(d *json.Decoder) *json.Decoder {
		d.UseNumber()
		return d
	}
	if err := yaml.Unmarshal(content, &settings, keepDigits); err != nil {
		return fmt.Errorf("--config-file %s must be YAML with lines such as `name: a`; "+
			"load a file with ETCD_* variables into the environment instead: %w", e.file, err)
	}
	return errors.Join(e.checkWriting(content), e.applySection("", settings))
}

func (e environment) applySection(prefix string, settings map[string]any) error {
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		// Keys are case-insensitive in etcd too.
		errs = append(errs, e.applyKey(prefix+strings.ToLower(key), settings[key]))
	}
	return errors.Join(errs...)
}

// applyKey applies one key, such as name or peer-transport-security.cert-file.
func (e environment) applyKey(key string, value any) error {
	source := key + " in " + e.file
	f := e.flagOfKey(key)
	section, isSection := value.(map[string]any)

	switch {
	case value == nil:
		return nil
	case isSection && f == nil:
		return e.applySection(key+".", section)
	case isSection:
		return fmt.Errorf("%s must be a value, not a section: check the indentation of the lines below it", source)
	case strings.HasSuffix(key, "-transport-security"):
		return fmt.Errorf("%s must be a section with keys such as cert-file", source)
	case f == nil:
		e.ignore(source, "this key has no effect: check its spelling and its section; "+
			"Raftsman's own settings need flags or "+variablePrefix+"* variables")
		return nil
	}

	// Skip empty values, which templates use for unset keys. auth-token is the only key for which an empty value has a
	// meaning in etcd.
	text := flagText(f, value)
	if text == "" && f.Name != "auth-token" {
		return nil
	}
	return e.setTo(f, source, text)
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

// flagText converts a value from the file to the flag's command-line syntax.
func flagText(f *pflag.Flag, value any) string {
	if list, ok := value.([]any); ok {
		var items []string
		for _, item := range list {
			items = append(items, fmt.Sprint(item))
		}
		return strings.Join(items, ",")
	}

	// In etcd's file, a duration is a number of nanoseconds.
	number, isNumber := value.(json.Number)
	switch {
	case !isNumber || f.Value.Type() != "duration":
		return fmt.Sprint(value)
	case number == "0":
		return "" // the default
	}
	return number.String() + "ns"
}
