package main

import (
	"fmt"
	"image/color"
	"os"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// chart identifies a plot of a quantity over the seconds of a measurement.
type chart struct {
	file, title, unit string
}

// curve is the course of a quantity in one run. X is in seconds.
type curve = plotter.XYs

// writePlots writes an SVG file for each chart into dir, with a line for each run of each system.
func writePlots(dir string, results map[string]runs) error {
	colors := map[string]color.Color{
		"raftsman": color.RGBA{R: 0x00, G: 0x72, B: 0xb2, A: 0xff},
		"etcd":     color.RGBA{R: 0xd5, G: 0x5e, B: 0x00, A: 0xff},
	}

	plots := map[chart]*plot.Plot{}
	for _, name := range []string{"raftsman", "etcd"} {
		for run, m := range results[name] {
			for c, points := range m.curves {
				line, err := plotter.NewLine(points)
				if err != nil {
					return fmt.Errorf("plot %s: %w", c.file, err)
				}
				line.Color = colors[name]
				line.Width = vg.Points(1.5)

				if plots[c] == nil {
					plots[c] = c.empty()
				}
				plots[c].Add(line)
				if run == 0 {
					plots[c].Legend.Add(name, line)
				}
			}
		}
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for c, p := range plots {
		p.Y.Max *= 1.25 // room for the legend
		if err := p.Save(22*vg.Centimeter, 9*vg.Centimeter, filepath.Join(dir, c.file)); err != nil {
			return err
		}
	}
	return nil
}

// empty returns a plot without lines whose axes begin at zero.
func (c chart) empty() *plot.Plot {
	p := plot.New()
	p.Title.Text = c.title
	p.X.Label.Text = "seconds"
	p.Y.Label.Text = c.unit
	p.X.Min = 0
	p.Y.Min = 0
	p.Legend.Top = true
	p.Legend.Left = true // on the right, names overlap their lines if the viewer substitutes a wider font
	return p
}
