package main

import (
	"os"
	"path/filepath"

	"gonum.org/v1/plot/plotter"

	"raftsman.dev/hack/e2e/lib/plots"
)

// chart identifies a plot of a quantity over the seconds of a measurement.
type chart struct {
	file, title, unit string
}

// curve is the course of a quantity in one run. X is in seconds.
type curve = plotter.XYs

// writePlots writes an SVG file for each chart into dir, with a line for each run of each system.
func writePlots(dir string, results map[string]runs) error {
	charts := map[chart][]plots.Line{}
	for _, name := range []string{"raftsman", "etcd"} {
		for run, m := range results[name] {
			for c, points := range m.curves {
				line := plots.Line{System: name, Points: points}
				if run == 0 {
					line.Label = name
				}
				charts[c] = append(charts[c], line)
			}
		}
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for c, lines := range charts {
		if err := plots.Write(filepath.Join(dir, c.file), c.title, c.unit, lines); err != nil {
			return err
		}
	}
	return nil
}
