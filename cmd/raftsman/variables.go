package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/go-logr/logr"
	"github.com/spf13/pflag"
)

// variablePrefix begins the environment variables that set the flags of `raftsman node`. Other commands do not read
// them: RAFTSMAN_DATA_DIR names the directory of a member, and must not become the target of a restore by accident.
const variablePrefix = "RAFTSMAN_"

// serviceVariable matches the variables that Kubernetes sets for a Service named raftsman or raftsman-*, such as
// RAFTSMAN_PORT, RAFTSMAN_PEERS_SERVICE_HOST and RAFTSMAN_PORT_2379_TCP_ADDR. No flag may have such a variable.
var serviceVariable = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_\w+)?)?)$`)

// variableOf returns the variable of a flag: RAFTSMAN_DATA_DIR for data-dir.
func variableOf(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func hasVariable(f *pflag.Flag) bool { return f != nil && !f.Hidden && f.Name != "help" }

// applyVariables sets the flags that the command line lacks from their variables, and returns the names of these flags.
// An empty variable counts as unset. The error names every variable with an invalid value.
func applyVariables(flags *pflag.FlagSet) (applied []string, _ error) {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		value := os.Getenv(variableOf(f.Name))
		if !hasVariable(f) || f.Changed || value == "" {
			return
		}

		applied = append(applied, f.Name)
		if err := flags.Set(f.Name, value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", variableOf(f.Name), err))
		}
	})
	return applied, errors.Join(errs...)
}

// nameVariables adds the variable to an error that names one of the applied flags, because the user will not find that
// flag on the command line. It returns nil for nil.
func nameVariables(err error, applied []string) error {
	if err == nil {
		return nil
	}

	named := regexp.MustCompile(`--[a-z-]+`).FindAllString(err.Error(), -1)
	for _, flag := range applied {
		if slices.Contains(named, "--"+flag) {
			err = fmt.Errorf("%w (%s sets --%s)", err, variableOf(flag), flag)
		}
	}
	return err
}

// logIgnoredVariables logs the variables that look like settings of a member, but have no effect. It logs no values:
// they may be secrets.
func logIgnoredVariables(log logr.Logger, flags *pflag.FlagSet) {
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if advice := adviseOnVariable(flags, name); advice != "" && value != "" {
			log.Info("ignoring an environment variable", "variable", name, "advice", advice)
		}
	}
}

// adviseOnVariable says what to use in place of a variable; "" if it is in use or is not meant for a member.
func adviseOnVariable(flags *pflag.FlagSet, name string) string {
	program, rest, _ := strings.Cut(name, "_")
	isOurs := program+"_" == variablePrefix
	isSetting := (isOurs || program == "ETCD") && name != passwordVariable && !serviceVariable.MatchString(name)
	if !isSetting {
		return ""
	}

	f := flags.Lookup(strings.ToLower(strings.ReplaceAll(rest, "_", "-")))
	switch {
	case f != nil && f.Hidden:
		return f.Usage // see registerEtcdFlags
	case hasVariable(f) && name != variableOf(f.Name):
		return "use " + variableOf(f.Name)
	case isOurs && !hasVariable(f):
		return "no flag has this name: see raftsman node --help"
	}
	return ""
}

// unsetVariables keeps the settings of a single member, such as a container's settings, from child processes.
func unsetVariables() {
	newNodeCommand().Flags().VisitAll(func(f *pflag.Flag) {
		_ = os.Unsetenv(variableOf(f.Name)) // never fails on Unix
	})
}
