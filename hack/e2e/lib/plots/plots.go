// Package plots draws the course of a measurement as an SVG file, in one style for all pages of the documentation.
package plots

import (
	"fmt"
	"image/color"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// Point is the value Y of a quantity after X seconds.
type Point = plotter.XY

// Line is the course of a quantity.
type Line struct {
	System string // "raftsman" or "etcd", which selects the color
	Label  string // in the legend; "" for no entry
	Thin   bool
	Points []Point
}

// Write writes a plot whose axes begin at zero. It fails if a value is not finite, or if it cannot write the file.
func Write(path, title, unit string, lines []Line) error {
	colors := map[string]color.Color{
		"raftsman": color.RGBA{R: 0x00, G: 0x72, B: 0xb2, A: 0xff},
		"etcd":     color.RGBA{R: 0xd5, G: 0x5e, B: 0x00, A: 0xff},
	}

	p := plot.New()
	p.Title.Text = title
	p.X.Label.Text = "minutes"
	p.X.Tick.Marker = plot.TickerFunc(minuteTicks)
	p.Y.Label.Text = unit
	p.X.Min = 0
	p.Y.Min = 0
	p.Legend.Top = true
	p.Legend.Left = true // on the right, names overlap their lines if the viewer substitutes a wider font

	for _, l := range lines {
		line, err := plotter.NewLine(plotter.XYs(l.Points))
		if err != nil {
			return fmt.Errorf("plot %s: %w", path, err)
		}
		line.Color = colors[l.System]
		line.Width = vg.Points(1.5)
		if l.Thin {
			line.Width = vg.Points(0.4)
		}

		p.Add(line)
		if l.Label != "" {
			p.Legend.Add(l.Label, line)
		}
	}

	p.Y.Max *= 1.25 // room for the legend
	return p.Save(22*vg.Centimeter, 9*vg.Centimeter, path)
}

// minuteTicks marks every minute of an axis in seconds, and labels at most 13 of them.
func minuteTicks(_, end float64) (ticks []plot.Tick) {
	minutes := int(end / 60)
	labelEvery := 1
	for minutes/labelEvery > 12 {
		labelEvery *= 5
	}

	for minute := range minutes + 1 {
		tick := plot.Tick{Value: float64(60 * minute)}
		if minute%labelEvery == 0 {
			tick.Label = fmt.Sprint(minute)
		}
		ticks = append(ticks, tick)
	}
	return ticks
}
