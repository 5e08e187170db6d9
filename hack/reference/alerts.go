package main

import (
	"fmt"
	"os"
	"strings"

	"sigs.k8s.io/yaml"
)

const alertsFile = "charts/raftsman/monitoring/alerts.yaml"

// alerts lists the rules of the chart.
func (p *page) alerts() error {
	text, err := os.ReadFile(alertsFile)
	if err != nil {
		return err
	}

	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, For string
				Labels     map[string]string
			}
		}
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return fmt.Errorf("%s: %w", alertsFile, err)
	}

	p.paragraph("## Alerts")
	p.paragraph("Each alert links to a runbook that explains what the alert means and how to respond.\n" +
		"The PromQL expressions are defined in " + code(alertsFile) + ".")
	p.table("Alert", "Severity", "Fires after")
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			p.row(runbookLink(rule.Alert), rule.Labels["severity"], rule.For)
		}
	}
	return nil
}

func runbookLink(name string) string {
	return fmt.Sprintf("[%s](../guides/runbooks.md#%s)", code(name), strings.ToLower(name))
}
