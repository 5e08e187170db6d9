package main

import (
	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

// board describes a dashboard.
type board struct {
	uid       string
	title     string
	variables []*dashboard.QueryVariableBuilder
	rows      []row
}

// row is a group of panels under a title. Grafana's grid has 24 columns, and the panels fill it from the left.
type row struct {
	title  string
	panels []panel
}

type panel = cog.Builder[dashboard.Panel]

const tag = "raftsman"

func datasource() common.DataSourceRef {
	return common.DataSourceRef{Type: new("prometheus"), Uid: new("${datasource}")}
}

func (b board) build() (any, error) {
	//nolint:staticcheck // its successor needs Grafana 12, and sidecars load this format
	builder := dashboard.NewDashboardBuilder(b.title).
		Uid(b.uid).
		Tags([]string{tag}).
		Time("now-1h", "now").
		Refresh("30s").
		Tooltip(dashboard.DashboardCursorSyncCrosshair).
		Link(dashboard.NewDashboardLinkBuilder("Raftsman").
			Type(dashboard.DashboardLinkTypeDashboards).
			Tags([]string{tag}).
			KeepTime(true)).
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Label("Data source").Type("prometheus"))

	for _, v := range b.variables {
		builder.WithVariable(v)
	}
	for _, r := range b.rows {
		builder.WithRow(dashboard.NewRowBuilder(r.title))
		for _, p := range r.panels {
			builder.WithPanel(p)
		}
	}

	built, err := builder.Build()
	for i, p := range built.Panels { // links to a panel use its ID
		if p.Panel != nil {
			p.Panel.Id = new(uint32(i + 1))
		} else {
			p.RowPanel.Id = uint32(i + 1)
		}
	}
	return built, err
}

// labelVariable returns a variable whose choices are the values that a label has in the selected series.
func labelVariable(name, title, selector, label string) *dashboard.QueryVariableBuilder {
	return dashboard.NewQueryVariableBuilder(name).
		Label(title).
		Datasource(datasource()).
		Query(dashboard.StringOrMap{String: new("label_values(" + selector + ", " + label + ")")}).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).
		Sort(dashboard.VariableSortAlphabeticalAsc)
}
