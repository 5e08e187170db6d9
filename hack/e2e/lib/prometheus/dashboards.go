package prometheus

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// Queries returns the queries of a dashboard's panels and variables, as Grafana sends them for one cluster. The query
// of a variable becomes one for the series that have its label.
func Queries(t *testing.T, dashboard []byte, namespace, cluster string) (all []string) {
	t.Helper()
	var board struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	if err := json.Unmarshal(dashboard, &board); err != nil {
		t.Fatal(err)
	}

	variables := strings.NewReplacer("$namespace", namespace, "$cluster", cluster, "$__rate_interval", Window)
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			all = append(all, variables.Replace(target.Expr))
		}
	}
	if len(all) == 0 {
		t.Fatal("the dashboard has no queries")
	}

	labelValues := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)
	for _, v := range board.Templating.List {
		if v.Type == "query" {
			all = append(all, labelValues.ReplaceAllString(variables.Replace(v.Query), `$1 and on ($2) up{$2!=""}`))
		}
	}
	return all
}
