package clientport

// WriteLatencies returns how many puts, deletes and transactions have ended since the start, by their duration: one
// count for each upper bound (seconds), and one for slower calls.
func (p *Port) WriteLatencies() (counts []uint64, bounds []float64) {
	buckets, total := p.observer.WriteDurations().Buckets()

	var faster uint64
	for _, b := range buckets {
		bounds = append(bounds, b.Bound.Seconds())
		counts = append(counts, b.Count-faster)
		faster = b.Count
	}
	return append(counts, total-faster), bounds
}
