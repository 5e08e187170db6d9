package watch

// set is a set with a deterministic iteration order, unlike a map. The zero value is an empty set.
type set[T comparable] struct {
	items     []T
	positions map[T]int
}

func (s *set[T]) has(x T) bool {
	_, ok := s.positions[x]
	return ok
}

func (s *set[T]) add(x T) {
	if s.has(x) {
		return
	}
	if s.positions == nil {
		s.positions = map[T]int{}
	}
	s.positions[x] = len(s.items)
	s.items = append(s.items, x)
}

// remove removes x, if present, and moves the last element into its position.
func (s *set[T]) remove(x T) {
	i, ok := s.positions[x]
	if !ok {
		return
	}
	last := len(s.items) - 1
	s.items[i] = s.items[last]
	s.positions[s.items[i]] = i
	delete(s.positions, x)
	var none T
	s.items[last] = none
	s.items = s.items[:last]
	s.shrink()
}

// shrink releases the memory of a set that has lost most of its elements. A map never does that by itself.
func (s *set[T]) shrink() {
	const negligible = 256 // elements
	if cap(s.items) <= negligible || len(s.items) > cap(s.items)/4 {
		return
	}

	for _, x := range s.take() {
		s.add(x)
	}
}

// take empties the set and returns its elements.
func (s *set[T]) take() []T {
	items := s.items
	s.items, s.positions = nil, nil
	return items
}
