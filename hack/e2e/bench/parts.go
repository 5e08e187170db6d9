package main

import "slices"

// part is a list of rows that run in order on a new cluster, so that no other part leaves data or work behind.
type part struct {
	name string
	rows []workload
	// conns is the number of clientv3 clients; 0 means --conns.
	conns int
	// goMemory is the GOMEMLIMIT of Raftsman's members on the local disk; 0 for none.
	goMemory int64
	// resources apply only with --volume.
	resources resources
}

// smallPart is the part with values of up to 1 KiB. It begins with the row loadName, which is not a workload. The part
// of `bench kube` with this name runs one of its rows.
const smallPart = "small"

func (p *plan) allParts() []part {
	if p.volume.class != "" {
		return volumeParts(p.volume)
	}

	return []part{
		{name: smallPart, rows: distinct(workloads(p.keys, p.clients))},
		{name: "mutex", rows: lockRows(p.sizes)},
		{name: "queue", rows: queueRows(p.sizes)},
		{name: "list", rows: listRows(p.sizes)},
		{name: "10kb", rows: largeRows(p.sizes.largeKeys)},
		{name: "500kb", rows: []workload{incompressiblePuts("500 KB, puts", 100, 500_000, 8)}},
		{name: "busy", rows: []workload{busyListRow(10_000), busyListRow(500)}},
		{name: "past", rows: []workload{pastRow(p.sizes.pastKeys)}},
		{name: "txn", rows: []workload{txnRangesRow(p.sizes.countedKeys)}},
		catchUpPart("late", "late watch", p.sizes, 0),
		catchUpPart("late1g", "late watch, 1 GiB", p.sizes, 1<<30),
		{name: "idle", rows: []workload{idleRow(p.sizes.quiet)}},
		{name: "steady", rows: []workload{steadyRow(p.sizes.quiet)}},
		{name: "burst", rows: burstRows(p.sizes.quiet)},
		{name: "gets", rows: []workload{burstOfGetsRow(p.sizes.quiet)}},
		{name: "fanout", rows: []workload{fanOutRow()}, conns: watchStreams},
		{name: "start", rows: startRows()},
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
