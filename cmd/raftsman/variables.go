package main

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
	"github.com/spf13/pflag"

	"raftsman.dev/node/logging"
)

// variablePrefix begins the environment variables that set the flags of `raftsman node`. Other commands do not read
// them: RAFTSMAN_DATA_DIR names the directory of a member, and must not become the target of a restore by accident.
const variablePrefix = "RAFTSMAN_"

// etcdPrefix begins the variables of etcd's flags. `raftsman node` treats such a variable as its flag.
const etcdPrefix = "ETCD_"

// noAuthVariable is a variable of Bitnami's image. With the value no, it demands authentication.
const noAuthVariable = "ALLOW_NONE_AUTHENTICATION"

// serviceVariable matches the variables that Kubernetes sets for a Service with a name such as raftsman or etcd-peers:
// RAFTSMAN_PORT, ETCD_PEERS_SERVICE_HOST or RAFTSMAN_PORT_2379_TCP_ADDR. No flag of a member may have such a variable.
var serviceVariable = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_\w+)?)?)$`)

// flagOf returns the flag that a variable with either prefix sets, or nil.
func flagOf(flags *pflag.FlagSet, variable string) *pflag.Flag {
	_, rest, _ := strings.Cut(variable, "_")
	f := flags.Lookup(strings.ToLower(strings.ReplaceAll(rest, "_", "-")))

	switch {
	case f == nil || variable != strings.ToUpper(variable):
		return nil
	case f.Name == "help" || f.Name == "version": // no settings; images record their version in ETCD_VERSION
		return nil
	case strings.HasPrefix(variable, etcdPrefix) && !isEtcdFlag(f):
		return nil
	}
	return f
}

// isEtcdFlag reports whether etcd has a flag too.
func isEtcdFlag(f *pflag.Flag) bool { return f.Hidden || hasWord(sharedFlags, f.Name) }

// variablesWith returns the sorted names of the variables that have a prefix. An empty variable counts as unset.
func variablesWith(prefix string) (names []string) {
	for _, entry := range os.Environ() {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, prefix) && value != "" {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// environment sets flags from variables and from the keys of a configuration file, and remembers what became of each.
type environment struct {
	flags   *pflag.FlagSet
	file    string            // the path of the configuration file, if there is one
	setBy   map[string]string // the variable or key of each flag that the command line lacks
	ignored map[string]string // the advice for each setting that has no effect
}

func newEnvironment(flags *pflag.FlagSet) environment {
	return environment{flags: flags, setBy: map[string]string{}, ignored: map[string]string{}}
}

// apply sets the flags from their variables. The error names every variable that must be changed.
func (e environment) apply() error {
	var errs []error
	for _, name := range variablesWith(variablePrefix) {
		errs = append(errs, e.applyOwn(name))
	}

	// These come second, because they depend on RAFTSMAN_MANAGED, and are compared with all other settings.
	for _, name := range variablesWith(etcdPrefix) {
		errs = append(errs, e.applyEtcd(name))
	}
	if ifOff(os.Getenv(noAuthVariable)) {
		errs = append(errs, e.rejectScriptVariable(noAuthVariable))
	}
	return errors.Join(errs...)
}

// applyOwn applies a RAFTSMAN_* variable. The command line overrides it.
func (e environment) applyOwn(name string) error {
	f := flagOf(e.flags, name)
	switch {
	case f == nil:
		e.ignore(name, "no flag has this name: see raftsman node --help")
	case !f.Changed:
		return e.set(f, name)
	}
	return nil
}

// applyEtcd applies an ETCD_* variable.
func (e environment) applyEtcd(name string) error {
	// A webhook may add the variables of etcd's clients, such as ETCD_CERT_FILE, to all Pods of a namespace.
	if managed, _ := e.flags.GetBool("managed"); managed {
		e.ignore(name, "under the operator, the settings are in the RaftCluster")
		return nil
	}

	f := flagOf(e.flags, name)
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

func (e environment) set(f *pflag.Flag, name string) error { return e.setTo(f, name, os.Getenv(name)) }

func (e environment) setTo(f *pflag.Flag, name, value string) error {
	if err := e.flags.Set(f.Name, value); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	e.setBy[f.Name] = name
	return nil
}

// ignore records a variable for a warning, unless it is known not to be meant for a member.
func (e environment) ignore(name, advice string) {
	if name != passwordVariable && name != endpointsVariable && !serviceVariable.MatchString(name) {
		e.ignored[name] = advice
	}
}

// rejectConflict returns an error if a variable of etcd differs from the value that its flag already has. Neither value
// may win. For example, the image sets RAFTSMAN_DATA_DIR, while the user's volume is at ETCD_DATA_DIR.
func (e environment) rejectConflict(f *pflag.Flag, name string) error {
	parsed := newNodeCommand().Flags().Lookup(f.Name).Value // so that 1s equals 1000
	if parsed.Set(os.Getenv(name)) == nil && parsed.String() == f.Value.String() {
		return nil
	}

	return fmt.Errorf("%s and %s differ: remove one of them, or give both the same value",
		name, cmp.Or(e.setBy[f.Name], "--"+f.Name))
}

// rejectScriptVariable returns an error for a variable that Bitnami's start script would have acted on before it runs
// etcd. Without the script, the cluster would be open to everyone, or empty.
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
	case restores && !ifOff(os.Getenv(name)):
		advice = "it restores nothing; run `raftsman snapshot import` before the first start"
	case isInConfigFile || flagOf(e.flags, plain) != nil:
		advice = "only a start script would read it; use flags, their variables or --config-file"
	default:
		return nil
	}
	return fmt.Errorf("remove %s: %s", name, advice)
}

// explain adds the variable to an error that names a flag which the variable has set, because the user will not find
// that flag on the command line. It returns nil for nil.
func (e environment) explain(err error) error {
	if err == nil {
		return nil
	}

	named := regexp.MustCompile(`--[a-z0-9-]+`).FindAllString(err.Error(), -1)
	for _, flag := range slices.Sorted(maps.Keys(e.setBy)) {
		if slices.Contains(named, "--"+flag) {
			err = fmt.Errorf("%w (%s sets --%s)", err, e.setBy[flag], flag)
		}
	}
	return err
}

// warn logs the flags and variables that have no effect. It logs no values: they may be secrets.
func (e environment) warn(log logr.Logger) {
	advice := maps.Clone(e.ignored)
	harmless, _ := usedEtcdFlags(e.flags)
	for _, f := range harmless {
		advice[cmp.Or(e.setBy[f.Name], "--"+f.Name)] = f.Usage
	}

	for _, name := range slices.Sorted(maps.Keys(advice)) {
		logging.Warn(log, "ignoring a setting", "setting", name, "advice", advice[name])
	}
}

// unsetVariables keeps the settings of a single member, such as a container's settings, from child processes.
// launch.Start withholds the variables of etcd.
func unsetVariables() {
	for _, name := range variablesWith(variablePrefix) {
		_ = os.Unsetenv(name) // never fails on Unix
	}
}
