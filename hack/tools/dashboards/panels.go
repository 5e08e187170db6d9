package main

import (
	"fmt"

	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

// query is an expression with the legend of its series, or the title of its column.
type query struct{ legend, expr string }

// failedCodes are the results that the member is responsible for, as in the alert RaftsmanRequestsFailing.
const failedCodes = `grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|DataLoss"`

// selector is the label matchers that all queries of a dashboard share.
type selector string

// of returns the series of a metric, with further matchers.
func (s selector) of(metric string, matchers ...string) string {
	all := string(s)
	for _, m := range matchers {
		all += ", " + m
	}
	return metric + "{" + all + "}"
}

// rate returns the rate of a counter, summed by labels.
func (s selector) rate(by, metric string, matchers ...string) string {
	return fmt.Sprintf("sum by (%s) (rate(%s[$__rate_interval]))", by, s.of(metric, matchers...))
}

// quantile returns a quantile of a histogram for each value of the labels.
func (s selector) quantile(q float64, by, metric string, matchers ...string) string {
	return fmt.Sprintf("histogram_quantile(%g, %s)", q, s.rate(by+", le", metric+"_bucket", matchers...))
}

// refID returns the name of a panel's query: A, B and so on.
func refID(i int) string { return string(rune('A' + i)) }

// graph returns a panel with curves, a third of the dashboard wide.
func graph(title, description, unit string, queries ...query) panel {
	p := timeseries.NewPanelBuilder().
		Title(title).
		Description(description).
		Datasource(datasource()).
		Unit(unit).
		Min(0).
		Span(8).
		Height(8).
		FillOpacity(8).
		ShowPoints(common.VisibilityModeNever).
		Legend(common.NewVizLegendOptionsBuilder().
			ShowLegend(true).
			DisplayMode(common.LegendDisplayModeList).
			Placement(common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().
			Mode(common.TooltipDisplayModeMulti).
			Sort(common.SortOrderDescending))

	for i, q := range queries {
		p.WithTarget(prometheus.NewDataqueryBuilder().RefId(refID(i)).Expr(q.expr).LegendFormat(q.legend).Range())
	}
	return p
}

// figure returns a panel with one current value, a sixth of the dashboard wide.
func figure(title, description, unit, expr string) *stat.PanelBuilder {
	return stat.NewPanelBuilder().
		Title(title).
		Description(description).
		Datasource(datasource()).
		Unit(unit).
		Span(4).
		Height(4).
		NoValue("unknown").
		Mappings([]dashboard.ValueMapping{neutralIfAbsent()}).
		GraphMode(common.BigValueGraphModeNone).
		ColorMode(common.BigValueColorModeValue).
		Thresholds(colors("text")).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).
		WithTarget(prometheus.NewDataqueryBuilder().RefId(refID(0)).Expr(expr).LegendFormat("{{instance}}").Instant())
}

// neutralIfAbsent keeps Grafana from showing a missing value in the color of 0, which is often green.
func neutralIfAbsent() dashboard.ValueMapping {
	mapping := dashboard.NewSpecialValueMap()
	mapping.Options.Match = dashboard.SpecialValueMatchNull
	mapping.Options.Result.Color = new("text")
	return dashboard.ValueMapping{SpecialValueMap: mapping}
}

// problems returns a figure with the number of series of an expression, which has a color unless it is 0. A process
// that is down reports no problem either, so the figure is a green 0 only while evidence has a series.
func problems(title, description, color, expr, evidence string) panel {
	return figure(title, description, units.Short, "count("+expr+") or 0 * count("+evidence+")").
		Thresholds(colors("green", color))
}

// colors returns the colors of the values up to 0, of 1, and so on. The last one is also the color of higher values.
func colors(names ...string) *dashboard.ThresholdsConfigBuilder {
	steps := []dashboard.Threshold{{Color: names[0]}}
	for i, name := range names[1:] {
		steps = append(steps, dashboard.Threshold{Color: name, Value: new(float64(i + 1))})
	}
	return dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(steps)
}

// column is a column of a table.
type column struct{ title, unit, expr string }

// clusterTable returns a table with a row for each cluster, whose name links to its dashboard.
func clusterTable(columns ...column) panel {
	p := table.NewPanelBuilder().Title("Clusters").Datasource(datasource()).Span(24).Height(9)

	for i, c := range columns {
		p.WithTarget(prometheus.NewDataqueryBuilder().
			RefId(refID(i)).
			Expr(c.expr).
			Format(prometheus.PromQueryFormatTable).
			Instant())
		p.OverrideByName("Value #"+refID(i), []dashboard.DynamicConfigValue{
			{Id: "displayName", Value: c.title},
			{Id: "unit", Value: c.unit},
		})
	}

	link := map[string]string{
		"title": "Open the cluster's dashboard",
		"url": "/d/" + clusterUID + "?var-datasource=${datasource}&var-namespace=${__data.fields.namespace}" +
			"&var-cluster=${__data.fields.name}&${__url_time_range}",
	}
	withoutTime := map[string]any{"excludeByName": map[string]bool{"Time": true}}
	return p.
		OverrideByName("name", []dashboard.DynamicConfigValue{{Id: "links", Value: []any{link}}}).
		WithTransformation(dashboard.DataTransformerConfig{Id: "merge", Options: map[string]any{}}).
		WithTransformation(dashboard.DataTransformerConfig{Id: "organize", Options: withoutTime})
}
