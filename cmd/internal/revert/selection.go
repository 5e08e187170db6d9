package revert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/internal/input"
)

// unlimited is the end of a range that includes all later keys, as in etcd's API.
const unlimited = "\x00"

// keyRange holds the keys from start up to, but not including, end.
type keyRange struct{ start, end string }

func prefixRange(prefix string) keyRange {
	return keyRange{cmp.Or(prefix, "\x00"), clientv3.GetPrefixRangeEnd(prefix)}
}

func singleKey(key string) keyRange { return keyRange{key, key + "\x00"} }

// endsAfter reports whether the range ends after key.
func (r keyRange) endsAfter(key string) bool { return r.end == unlimited || key < r.end }

func (r keyRange) contains(key string) bool { return r.start <= key && r.endsAfter(key) }

func (r keyRange) overlaps(other keyRange) bool {
	return r.endsAfter(other.start) && other.endsAfter(r.start)
}

// joined returns the smallest range that contains both ranges.
func (r keyRange) joined(other keyRange) keyRange {
	r.start = min(r.start, other.start)
	if other.end == unlimited || !r.endsAfter(other.end) {
		r.end = other.end
	}
	return r
}

// without returns the parts of r before and after the excluded range.
func (r keyRange) without(excluded keyRange) (parts []keyRange) {
	if !r.overlaps(excluded) {
		return []keyRange{r}
	}

	if r.start < excluded.start {
		parts = append(parts, keyRange{r.start, excluded.start})
	}
	if excluded.end != unlimited && r.endsAfter(excluded.end) {
		parts = append(parts, keyRange{excluded.end, r.end})
	}
	return parts
}

// selection holds the flags that select the keys. A key is selected if any flag includes it, and none excludes it.
type selection struct {
	allKeys                        bool
	prefixes, keys                 []string
	excludedPrefixes, excludedKeys []string
	namespace                      namespace
}

// selectionFlags lists the flags of a selection.
var selectionFlags = []string{
	"all-keys", "prefix", "exact-key", "exclude-prefix", "exclude-key", "kubernetes-namespace", "etcd-prefix",
}

func (s *selection) register(f *pflag.FlagSet) {
	f.BoolVar(&s.allKeys, "all-keys", false, "include all keys in the store")
	f.StringArrayVar(&s.prefixes, "prefix", nil, "include the keys with this prefix; can be repeated")
	f.StringArrayVar(&s.keys, "exact-key", nil,
		"include this key, but not the keys that start with it; can be repeated")
	f.StringArrayVar(&s.excludedPrefixes, "exclude-prefix", nil, "exclude the keys with this prefix; can be repeated")
	f.StringArrayVar(&s.excludedKeys, "exclude-key", nil, "exclude this key; can be repeated")
	input.Verbatim(f, "prefix", "exact-key", "exclude-prefix", "exclude-key")

	f.Var(&s.namespace.name, "kubernetes-namespace",
		"include this namespace of a Kubernetes API server that uses the store, and all its objects")
	f.StringVar(&s.namespace.etcdPrefix, "etcd-prefix", "/registry",
		"the API server's --etcd-prefix, for --kubernetes-namespace")
}

func (s *selection) validate(f *pflag.FlagSet) error {
	hasParts := len(s.prefixes)+len(s.keys) > 0 || s.namespace.isSet()
	switch {
	// An unset variable in a script must not select or exclude the whole store.
	case slices.Contains(slices.Concat(s.prefixes, s.keys, s.excludedPrefixes, s.excludedKeys), ""):
		return errors.New("a prefix or a key is empty: specify it, or use --all-keys for the whole store")
	case s.allKeys == hasParts:
		return errors.New("set either --prefix, --exact-key or --kubernetes-namespace, or --all-keys")
	case f.Changed("etcd-prefix") && !s.namespace.isSet():
		return errors.New("--etcd-prefix applies only to --kubernetes-namespace: use --prefix to select a prefix")
	}
	return s.validateExclusions()
}

// validateExclusions rejects exclusions that are probably mistyped.
func (s *selection) validateExclusions() error {
	var wholeRoot []string
	if s.namespace.isSet() {
		wholeRoot = []string{s.namespace.root()}
	}
	included := s.included(wholeRoot)

	for _, excluded := range rangesOf(s.excludedPrefixes, s.excludedKeys) {
		if !slices.ContainsFunc(included, excluded.overlaps) {
			return fmt.Errorf("the exclusion %q matches none of the included keys: check its spelling", excluded.start)
		}
		if s.namespace.isSet() && excluded.contains(s.namespace.key()) {
			return errors.New("the Namespace object cannot be excluded: to keep an existing one, use --deleted-only")
		}
	}

	if len(s.ranges(nil)) == 0 {
		return errors.New("--exclude-prefix and --exclude-key leave no key: check these flags")
	}
	return nil
}

func rangesOf(prefixes, keys []string) (ranges []keyRange) {
	for _, prefix := range prefixes {
		ranges = append(ranges, prefixRange(prefix))
	}
	for _, key := range keys {
		ranges = append(ranges, singleKey(key))
	}
	return ranges
}

// included returns the ranges that the flags include. objects are the prefixes of the namespace's objects, which depend
// on the store's contents.
func (s *selection) included(objects []string) []keyRange {
	included := rangesOf(slices.Concat(s.prefixes, objects), s.keys)
	if s.allKeys {
		included = append(included, prefixRange(""))
	}
	if s.namespace.isSet() {
		included = append(included, singleKey(s.namespace.key()))
	}
	return included
}

// ranges returns the included keys without the excluded keys, as sorted ranges that do not overlap.
func (s *selection) ranges(objects []string) []keyRange {
	included := s.included(objects)
	slices.SortFunc(included, func(a, b keyRange) int { return strings.Compare(a.start, b.start) })

	var ranges []keyRange
	for _, r := range included {
		if last := len(ranges) - 1; last >= 0 && ranges[last].endsAfter(r.start) {
			ranges[last] = ranges[last].joined(r)
		} else {
			ranges = append(ranges, r)
		}
	}

	for _, excluded := range rangesOf(s.excludedPrefixes, s.excludedKeys) {
		var remaining []keyRange
		for _, r := range ranges {
			remaining = append(remaining, r.without(excluded)...)
		}
		ranges = remaining
	}
	return ranges
}

// filter returns one range around all selected keys, and a function that reports whether a key in it is selected.
// Unlike ranges, it also covers the resource types that no longer have any object.
func (s *selection) filter() (around keyRange, isSelected func(key []byte) bool) {
	ranges, excluded := s.ranges(nil), rangesOf(s.excludedPrefixes, s.excludedKeys)
	around = ranges[0].joined(ranges[len(ranges)-1])
	if s.namespace.isSet() {
		around = around.joined(prefixRange(s.namespace.root()))
	}

	return around, func(key []byte) bool {
		hasKey := func(r keyRange) bool { return r.contains(string(key)) }
		if slices.ContainsFunc(ranges, hasKey) {
			return true
		}
		return s.namespace.isSet() && s.namespace.hasObject(string(key)) && !slices.ContainsFunc(excluded, hasKey)
	}
}

// String completes a phrase such as "the keys" or "12 keys".
func (s *selection) String() string {
	var included, excluded []string
	describe := func(parts *[]string, format string, values []string) {
		for _, value := range values {
			*parts = append(*parts, fmt.Sprintf(format, value))
		}
	}

	if s.allKeys {
		included = append(included, "of the whole store")
	}
	if s.namespace.isSet() {
		included = append(included, fmt.Sprintf("of namespace %q", s.namespace.name))
	}
	describe(&included, "below %q", s.prefixes)
	describe(&included, "named %q", s.keys)
	describe(&excluded, "below %q", s.excludedPrefixes)
	describe(&excluded, "named %q", s.excludedKeys)

	text := strings.Join(included, " or ")
	if len(excluded) > 0 {
		text += " (but not " + strings.Join(excluded, " or ") + ")"
	}
	return text
}
