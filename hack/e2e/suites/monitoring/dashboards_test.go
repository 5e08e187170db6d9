package monitoring

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest"
)

// TestFigures checks what the overviews of both dashboards show while members or the operator export nothing.
func TestFigures(t *testing.T) {
	binary(t)
	promtool, err := programs.Path(t.Context(), "promtool")
	nodetest.NoError(t, err)

	const available = `raftsman_cluster_condition{condition="Available"}`
	const desired = `raftsman_cluster_members{kind="desired"}`
	const stalled = `raftsman_cluster_condition{condition="Stalled"}`
	noOperator := values{available: "_", desired: "_", stalled: "_"}
	cases := []struct {
		name  string
		fault values
	}{
		{"healthy", nil},
		{"one down", silent(1, "0", nil)},
		{"two down", silent(2, "0", values{"etcd_server_has_leader": "0", "raftsman_ready": "0", available: "0"})},
		{"all down, no operator", silent(3, "0", noOperator)},
		{"no Pods", silent(3, "_", values{available: "0", stalled: "1"})},
		{"hibernated", silent(3, "_", values{available: "0", desired: "0"})},
		{"nothing scraped", silent(3, "_", noOperator)},
	}

	// Each figure has one value for each case.
	const none = math.MinInt
	want := map[string][]int{
		"cluster stat Ready members A":     {3, 2, 0, 0, 0, 0, 0},
		"cluster stat Failures survived A": {1, 0, 0, 0, 0, 0, 0},
		"cluster stat Alerts A":            {0, 0, 0, none, none, none, none},
		"fleet stat Clusters A":            {1, 1, 1, 1, 1, none, none},
		"fleet stat Without a leader A":    {0, 0, 1, 1, 1, none, none},
		"fleet stat With a member down A":  {0, 1, 1, 1, 1, none, none},
		"fleet stat Out of space A":        {0, 0, 0, none, none, none, none},
		"fleet stat Stalled A":             {0, 0, 0, none, 1, 0, none},
		"fleet stat Alerts A":              {0, 0, 0, none, none, none, none},
		"fleet table Clusters A":           {1, 1, 0, 0, 0, none, none}, // has a leader
		"fleet table Clusters B":           {3, 2, 0, 0, 0, none, none}, // ready
	}

	queries := panelQueries(t)
	for i, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			var checks []any
			for figure, shown := range want {
				var samples []any
				if shown[i] != none {
					samples = append(samples, map[string]any{"labels": "{}", "value": shown[i]})
				}
				checks = append(checks, map[string]any{
					"expr":        "sum(" + queries[figure] + ") # " + figure,
					"eval_time":   fmt.Sprint(faultEnds-1, "m"),
					"exp_samples": samples,
				})
			}

			runChecks(t, promtool, inputSeries(t, "shop", c.fault), checks)
		})
	}
}

// silent adds to a fault that the first n members export nothing. up is "0" while their Pods exist, and "_" otherwise.
func silent(n int, up string, others values) values {
	fault := values{}
	maps.Copy(fault, others)

	for i := range n {
		member := fmt.Sprint(i)
		for key := range healthy() {
			if expand(key, "shop")[member] != "" {
				fault[member+":"+key] = "_"
			}
		}
		fault[member+":up"] = up
	}
	return fault
}

// panelQueries returns the queries for the cluster shop/demo by dashboard, type and title of the panel, and letter.
func panelQueries(t *testing.T) map[string]string {
	variables := strings.NewReplacer("$namespace", "shop", "$cluster", "demo")
	queries := map[string]string{}

	for _, name := range []string{"cluster", "fleet"} {
		var board struct {
			Panels []struct {
				Type, Title string
				Targets     []struct{ RefID, Expr string }
			}
		}
		nodetest.NoError(t, json.Unmarshal(readChartFile(t, "raftsman-"+name+".json"), &board))

		for _, panel := range board.Panels {
			for _, target := range panel.Targets {
				key := strings.Join([]string{name, panel.Type, panel.Title, target.RefID}, " ")
				queries[key] = variables.Replace(target.Expr)
			}
		}
	}
	return queries
}
