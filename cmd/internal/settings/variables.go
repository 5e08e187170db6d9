package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/node/logging"
)

// This file applies environment variables to the flags of `raftsman node`. RAFTSMAN_DATA_DIR and ETCD_DATA_DIR, for
// example, both set --data-dir. A variable that has no effect causes a warning, or an error if ignoring it is unsafe.

// variablePrefix is the prefix of the variables that set the flags of `raftsman node`. Other commands do not read them.
// For example, RAFTSMAN_DATA_DIR is a member's directory, and must not accidentally become a restore target.
const variablePrefix = "RAFTSMAN_"

// etcdPrefix is the prefix of etcd's variables. `raftsman node` treats each one like the corresponding flag.
const etcdPrefix = "ETCD_"

// noAuthVariable is used by Bitnami's etcd image, where the value "no" requires authentication to be enabled.
const noAuthVariable = "ALLOW_NONE_AUTHENTICATION"

// serviceVariable matches the variables that Kubernetes sets for a Service named, for example, raftsman or etcd-peers:
// RAFTSMAN_PORT, ETCD_PEERS_SERVICE_HOST or RAFTSMAN_PORT_2379_TCP_ADDR. No flag's variable may match this pattern.
var serviceVariable = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_\w+)?)?)$`)

// flagOf returns the flag that a RAFTSMAN_* or ETCD_* variable sets, or nil.
func flagOf(flags *pflag.FlagSet, variable string) *pflag.Flag {
	_, rest, _ := strings.Cut(variable, "_")
	f := flags.Lookup(strings.ToLower(strings.ReplaceAll(rest, "_", "-")))

	switch {
	case f == nil || variable != strings.ToUpper(variable):
		return nil
	// These flags are not settings, and would make a service exit with 0. Images store their version in ETCD_VERSION.
	case hasWord("help version check", f.Name):
		return nil
	case strings.HasPrefix(variable, etcdPrefix) && !isEtcdFlag(f):
		return nil
	}
	return f
}

// isEtcdFlag reports whether f is also an etcd flag. The hidden flags are the etcd flags that Raftsman does not
// support.
func isEtcdFlag(f *pflag.Flag) bool { return f.Hidden || hasWord(sharedFlags, f.Name) }

// variablesWith returns the sorted names of the variables with the given prefix.
func variablesWith(prefix string) (names []string) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// environment sets flags from environment variables and from configuration file keys. It records which of them were
// applied or ignored, for use in errors and warnings.
type environment struct {
	flags   *pflag.FlagSet
	file    string            // the path of the configuration file, if there is one
	setBy   map[string]string // for each flag that was not on the command line, the variable or key that set it
	ignored map[string]string // the advice for each setting that has no effect
	foreign []string          // see Program.ClientVariables
}

func newEnvironment(flags *pflag.FlagSet, foreign []string) environment {
	return environment{flags: flags, setBy: map[string]string{}, ignored: map[string]string{}, foreign: foreign}
}

// apply sets the flags from their variables. The error lists every variable that must be changed.
func (e environment) apply() error {
	var errs []error
	for _, name := range variablesWith(variablePrefix) {
		errs = append(errs, e.applyOwn(name))
	}

	// Apply etcd's variables last, because they depend on RAFTSMAN_MANAGED and are checked against all other settings.
	for _, name := range variablesWith(etcdPrefix) {
		errs = append(errs, e.applyEtcd(name))
	}
	if isOff(os.Getenv(noAuthVariable)) {
		errs = append(errs, e.rejectScriptVariable(noAuthVariable))
	}
	return errors.Join(errs...)
}

// applyOwn applies a RAFTSMAN_* variable, unless its flag is already set.
func (e environment) applyOwn(name string) error {
	f := flagOf(e.flags, name)
	switch {
	case os.Getenv(name) == "":
		return e.applyEmpty(f, name)
	case f == nil:
		e.ignore(name, "no setting has this name: see raftsman node --help")
	case !f.Changed:
		return e.set(f, name)
	}
	return nil
}

// applyEtcd applies an ETCD_* variable.
func (e environment) applyEtcd(name string) error {
	f := flagOf(e.flags, name)
	if os.Getenv(name) == "" {
		return e.applyEmpty(f, name)
	}

	// Ignore it under the operator, because a webhook may inject variables for etcd clients, such as ETCD_CERT_FILE,
	// into all Pods of a namespace.
	if managed, _ := e.flags.GetBool("managed"); managed {
		e.ignore(name, "under the operator, the settings are in the RaftCluster")
		return nil
	}

	switch {
	case f == nil:
		e.ignore(name, "this is not an etcd setting; Raftsman's own settings begin with "+variablePrefix)
		return e.rejectScriptVariable(name)
	case e.file != "":
		e.overrideByFile(f, name)
		return nil
	case f.Changed:
		return e.rejectConflict(f, name)
	}
	return e.set(f, name)
}

// applyEmpty handles an empty variable, whose flag f may be nil. A template with an unset value has often produced it,
// and an empty RAFTSMAN_ARCHIVE_RECIPIENT must not turn the encryption off. For etcd's flags it only causes a warning,
// because etcd starts. So it does under the operator, where a stored RaftCluster must stay valid.
func (e environment) applyEmpty(f *pflag.Flag, name string) error {
	managed, _ := e.flags.GetBool("managed")
	switch {
	case f == nil || f.Hidden || f.Changed:
	case isEtcdFlag(f) || managed:
		e.ignore(name, "its value is empty, so it has no effect: specify a value, or remove the variable")
	default:
		return fmt.Errorf("%s is empty: specify a value, or remove the variable", name)
	}
	return nil
}

func (e environment) set(f *pflag.Flag, name string) error { return e.setTo(f, name, os.Getenv(name)) }

func (e environment) setTo(f *pflag.Flag, name, value string) error {
	if err := e.flags.Set(f.Name, value); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	e.setBy[f.Name] = name
	return nil
}

// ignore records a warning about an ignored setting, unless the setting is known to be intended for something else.
func (e environment) ignore(name, advice string) {
	if !slices.Contains(e.foreign, name) && !serviceVariable.MatchString(name) {
		e.ignored[name] = advice
	}
}

// rejectConflict returns an error if an ETCD_* variable differs from the value that its flag already has. Neither value
// can safely take precedence. For example, the image sets RAFTSMAN_DATA_DIR, but the user's volume may be mounted at
// ETCD_DATA_DIR.
func (e environment) rejectConflict(f *pflag.Flag, name string) error {
	// Parse the value, so that 1s equals 1000.
	parsed := Register(&cobra.Command{}, Program{}).env.flags.Lookup(f.Name).Value
	if parsed.Set(os.Getenv(name)) == nil && parsed.String() == f.Value.String() {
		return nil
	}

	return fmt.Errorf("%s and %s differ: remove one of them, or give both the same value",
		name, cmp.Or(e.setBy[f.Name], "--"+f.Name))
}

// rejectScriptVariable returns an error for a variable that Bitnami's start script would handle before it runs etcd.
// Raftsman has no such script, so ignoring the variable could leave the cluster without authentication or without data.
func (e environment) rejectScriptVariable(name string) error {
	// The script reads the value of ETCD_X from the file ETCD_X_FILE, and writes ETCD_CFG_X to a configuration file.
	plain := strings.TrimSuffix(name, "_FILE")
	restores := plain == "ETCD_START_FROM_SNAPSHOT" || plain == "ETCD_DISASTER_RECOVERY"
	isInConfigFile := name == "ETCD_CONF_FILE" || flagOf(e.flags, strings.Replace(name, "_CFG_", "_", 1)) != nil

	var advice string
	switch {
	case plain == "ETCD_ROOT_PASSWORD" || name == noAuthVariable:
		advice = "it does not enable authentication; run `etcdctl user add root` and `etcdctl auth enable` " +
			"before other clients can connect"
	case restores && !isOff(os.Getenv(name)):
		advice = "it restores nothing; run `raftsman snapshot import` before the first start"
	case isInConfigFile || flagOf(e.flags, plain) != nil:
		advice = "only a start script would read it; use flags, their variables or --config-file"
	default:
		return nil
	}
	return fmt.Errorf("remove %s: %s", name, advice)
}

// Explain appends the source of a flag's value to err if err mentions a flag that was set by a variable or a file key.
// The user would not find that flag on the command line. It returns nil if err is nil.
func (s *Settings) Explain(err error) error {
	if err == nil {
		return nil
	}

	named := regexp.MustCompile(`--[a-z0-9-]+`).FindAllString(err.Error(), -1)
	for _, flag := range slices.Sorted(maps.Keys(s.env.setBy)) {
		if slices.Contains(named, "--"+flag) {
			err = fmt.Errorf("%w (%s sets --%s)", err, s.env.setBy[flag], flag)
		}
	}
	return err
}

// Warn logs the flags and variables that have no effect. It omits their values, which may be secrets.
func (s *Settings) Warn(log logr.Logger) {
	advice := maps.Clone(s.env.ignored)
	harmless, _ := usedEtcdFlags(s.env.flags)
	for _, f := range harmless {
		advice[cmp.Or(s.env.setBy[f.Name], "--"+f.Name)] = f.Usage
	}

	for _, name := range slices.Sorted(maps.Keys(advice)) {
		logging.Warn(log, "ignoring a setting", "setting", name, "advice", advice[name])
	}
}

// UnsetVariables removes the RAFTSMAN_* variables, so that child processes do not inherit settings that are meant for a
// single member, such as those of the container image. launch.Start removes the ETCD_* variables.
func UnsetVariables() {
	for _, name := range variablesWith(variablePrefix) {
		_ = os.Unsetenv(name) // never fails on Unix
	}
}
