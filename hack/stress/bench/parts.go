package main

import "slices"

// part is a list of rows that run in order on a new cluster, so that no other part leaves data or work behind.
type part struct {
	name string
	rows []workload
}

// smallPart is the part with values of up to 1 KiB. It begins with the row loadName, which is not a workload. The part
// of `bench kube` with this name runs one of its rows.
const smallPart = "small"

func (p *plan) allParts() []part {
	return []part{
		{smallPart, distinct(workloads(p.keys, p.clients))},
		{"mutex", lockRows(p.sizes)},
		{"queue", queueRows(p.sizes)},
		{"list", listRows(p.sizes)},
		{"10kb", largeRows(p.sizes.largeKeys)},
		{"500kb", []workload{incompressiblePuts("500 KB, puts", 100, 500_000, 8)}},
	}
}

// selectedParts returns the parts that have a selected row, each up to its last selected row. Earlier rows stay even
// if they are not selected, because later rows need their set-up.
func (p *plan) selectedParts() (selected []part) {
	for _, pt := range p.allParts() {
		if p.filter.parts != nil && !slices.Contains(p.filter.parts, pt.name) {
			continue
		}

		for len(pt.rows) > 0 && !p.filter.takes(pt.rows[len(pt.rows)-1].name) {
			pt.rows = pt.rows[:len(pt.rows)-1]
		}
		if slices.ContainsFunc(p.rowNames(pt), p.filter.takes) {
			selected = append(selected, pt)
		}
	}
	return selected
}

func (p *plan) rowNames(pt part) (names []string) {
	if pt.name == smallPart {
		names = append(names, loadName(p.keys))
	}
	for _, wl := range pt.rows {
		names = append(names, wl.name)
	}
	return names
}
