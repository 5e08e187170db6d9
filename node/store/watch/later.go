package watch

// laterWatchers is a min-heap of watchers, ordered by the next revision that they need. It implements heap.Interface,
// and holds the members of a group that must skip the group's next revisions.
type laterWatchers []*watcher

func (l *laterWatchers) Len() int { return len(*l) }

func (l *laterWatchers) Less(i, j int) bool { return (*l)[i].next < (*l)[j].next }

func (l *laterWatchers) Swap(i, j int) {
	s := *l
	s[i], s[j] = s[j], s[i]
	s[i].slot, s[j].slot = i, j
}

func (l *laterWatchers) Push(x any) {
	w := x.(*watcher)
	w.slot = len(*l)
	*l = append(*l, w)
}

func (l *laterWatchers) Pop() any {
	last := len(*l) - 1
	w := (*l)[last]
	(*l)[last] = nil
	*l = (*l)[:last]
	return w
}
