package lint

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// manualTargets are the test targets and suites that no workflow runs, each with the reason.
var manualTargets = map[string]string{
	"screenshots": "it rewrites the images in docs/, which a person must review",
	"test-all":    "the scheduled workflow runs each of its suites in a separate job",

	"bench SUITE=compare":   needsQuietMachine,
	"bench SUITE=broad":     needsQuietMachine,
	"bench SUITE=small":     needsQuietMachine,
	"bench SUITE=kube":      needsQuietMachine,
	"bench SUITE=sizing":    needsQuietMachine,
	"bench SUITE=growth":    needsQuietMachine,
	"bench SUITE=lifecycle": needsQuietMachine,
	"bench SUITE=standby":   needsQuietMachine,
	"bench SUITE=keys":      needsQuietMachine,
	"bench SUITE=operator":  needsQuietMachine,
}

const needsQuietMachine = "it measures time, and the figures of a shared runner cannot be compared"

// TestWorkflowsRunAllTests checks that a workflow runs every test target and each of its suites, unless manualTargets
// lists it with a reason.
func TestWorkflowsRunAllTests(t *testing.T) {
	tests := testTargets(t)
	automatic := targetsOfWorkflows(t)

	for _, name := range tests {
		if !automatic[name] && manualTargets[name] == "" {
			t.Errorf("no workflow runs make %s: add it to .github/workflows/scheduled.yml, "+
				"or to manualTargets with a reason", name)
		}
	}

	for name := range manualTargets {
		if !slices.Contains(tests, name) {
			t.Errorf("manualTargets lists %s, which is not a test target of the Makefile: remove it", name)
		}
		if automatic[name] {
			t.Errorf("manualTargets lists %s, but a workflow runs it: remove it", name)
		}
	}

	targets := makeTargets(t)
	for name := range automatic {
		if !slices.Contains(targets, name) && !slices.Contains(tests, name) {
			t.Errorf("a workflow runs make %s, which the Makefile does not have", name)
		}
	}
}

// TestScheduledJobsCoverTestAll: the suites of `make test-all` together exceed the time limit of a job, and the first
// failure would skip the others. So each suite must be a job of its own, with at least the same options.
func TestScheduledJobsCoverTestAll(t *testing.T) {
	jobs := readWorkflow(t, ".github/workflows/scheduled.yml").Jobs["make"].Strategy.Matrix.Target
	if slices.Contains(jobs, "test-all") {
		t.Error("scheduled.yml runs test-all in one job: list its suites instead")
	}

	recipe := strings.ReplaceAll(testAllRecipe(t), "$$", "$")
	for _, m := range makeCall.FindAllStringSubmatch(recipe, -1) {
		targets, options := m[1], m[2]
		for target := range strings.FieldsSeq(targets) {
			suite := target + options
			runsSuite := func(job string) bool { return strings.HasPrefix(job+" ", suite+" ") }
			if !slices.ContainsFunc(jobs, runsSuite) {
				t.Errorf("test-all runs make %s: add it to the matrix of scheduled.yml", suite)
			}
		}
	}
}

// testTargets returns the targets that run tests, and in place of a target with suites each "TARGET SUITE=NAME".
//
// All targets count except those of the groups below, so that a new group of the help is not overlooked. A target whose
// name begins with "test" counts in any group.
func testTargets(t *testing.T) []string {
	t.Helper()
	groupWithoutTests := regexp.MustCompile(`^(Development|Deployment|Releases)\b`)
	described := regexp.MustCompile(`(?m)^([a-z0-9-]+):.*## `)
	suites := makeSuites(t)

	var names []string
	for group := range strings.SplitSeq(readRootFile(t, "Makefile"), "\n##@ ") {
		for _, m := range described.FindAllStringSubmatch(group, -1) {
			target := m[1]
			if groupWithoutTests.MatchString(group) && !strings.HasPrefix(target, "test") {
				continue
			}

			if suites[target] == nil {
				names = append(names, target)
			}
			for _, suite := range suites[target] {
				names = append(names, target+" SUITE="+suite)
			}
		}
	}
	return names
}

// targetsOfWorkflows returns what the workflows run, named as in testTargets.
func targetsOfWorkflows(t *testing.T) map[string]bool {
	t.Helper()
	set := map[string]bool{}
	for _, name := range invokedTargets(workflowScripts(t), makeSuites(t)) {
		set[name] = true
	}
	return set
}

// testAllRecipe returns the commands of `make test-all`.
func testAllRecipe(t *testing.T) string {
	t.Helper()
	return regexp.MustCompile(`(?m)^test-all:.*\n(\t.*\n)+`).FindString(readRootFile(t, "Makefile"))
}

// makeCall matches a make command. Its groups are the targets and the options.
var makeCall = regexp.MustCompile(`(?m)^\s*(?:\w+=\S* )*(?:make|\$\(MAKE\))((?: [a-z][a-z0-9-]*)+)(.*)`)

// invokedTargets returns the targets of the make commands in a script. A command with a fixed seed does not count,
// because it searches for nothing new.
func invokedTargets(script string, suites map[string][]string) []string {
	suiteOption := regexp.MustCompile(` SUITE=\S+`)

	var names []string
	for _, m := range makeCall.FindAllStringSubmatch(script, -1) {
		targets, options := m[1], m[2]
		if strings.Contains(options, " SEED=") {
			continue
		}

		for target := range strings.FieldsSeq(targets) {
			suite := suiteOption.FindString(options)
			if suite == "" && suites[target] != nil {
				suite = " SUITE=" + suites[target][0]
			}
			names = append(names, target+suite)
		}
	}
	return names
}

// workflow is the part of a GitHub workflow that determines its commands.
type workflow struct {
	Jobs map[string]struct {
		Strategy struct{ Matrix struct{ Target []string } }
		Steps    []struct{ Run string }
	}
}

func readWorkflow(t *testing.T, file string) workflow {
	t.Helper()
	var w workflow
	if err := yaml.Unmarshal([]byte(readRootFile(t, file)), &w); err != nil {
		t.Fatalf("parse the workflow %s: %v", file, err)
	}
	return w
}

// workflowScripts returns the scripts of all steps of all workflows, once for each target of the job's matrix.
func workflowScripts(t *testing.T) string {
	t.Helper()
	files, err := fs.Glob(os.DirFS(root), ".github/workflows/*.yml")
	if err != nil {
		t.Fatal(err)
	}

	var scripts []string
	for _, file := range files {
		for _, job := range readWorkflow(t, file).Jobs {
			for _, step := range job.Steps {
				scripts = append(scripts, step.Run)
				for _, target := range job.Strategy.Matrix.Target {
					scripts = append(scripts, strings.ReplaceAll(step.Run, "${{ matrix.target }}", target))
				}
			}
		}
	}
	return strings.Join(scripts, "\n")
}
