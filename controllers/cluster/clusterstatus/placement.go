package clusterstatus

import (
	"fmt"
	"slices"
	"strings"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// describeConcentration returns a condition reason and a message if so many voters share one node or one zone that its
// failure would cause quorum loss. Otherwise it returns empty strings. A cluster that is too small to tolerate any
// failure is not reported.
func describeConcentration(seen model.Observation, voters []string) (reason, message string) {
	tolerated := len(voters) - int(model.Quorum(len(voters)))
	if tolerated == 0 {
		return "", ""
	}

	const text = "%d of %d voters (%s) run %s %s, whose failure would stop the cluster: " +
		"move one of these voters elsewhere"
	if node, names := largestGroup(seen, voters, func(p model.Pod) string { return p.Node }); len(names) > tolerated {
		message = fmt.Sprintf(text, len(names), len(voters), strings.Join(names, ", "), "on node", node)
		return api.ReasonMajorityOnOneNode, message
	}

	zone, names := largestGroup(seen, voters, func(p model.Pod) string { return p.Zone })
	if len(names) > tolerated && seen.Zones > 1 {
		message = fmt.Sprintf(text, len(names), len(voters), strings.Join(names, ", "), "in zone", zone)
		return api.ReasonMajorityInOneZone, message
	}
	return "", ""
}

// largestGroup groups the voters by the node or zone that placeOf returns. It returns the place with the most voters,
// and the names of those voters. Voters whose place is unknown are ignored.
func largestGroup(
	seen model.Observation, voters []string, placeOf func(model.Pod) string,
) (place string, names []string) {
	groups := map[string][]string{}
	for _, p := range seen.Pods {
		ids := seen.MemberIDs(func(other model.Pod) bool { return other.Name == p.Name }) // works even without a report
		votes := slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(voters, id) })

		here := placeOf(p)
		if here == "" || !votes {
			continue
		}

		groups[here] = append(groups[here], p.Name)
		if len(groups[here]) > len(names) {
			place, names = here, groups[here]
		}
	}
	return place, names
}
