package plan

import (
	"fmt"
	"slices"
	"strings"

	api "raftsman.dev/api/v1beta1"
)

// describeLostNodes names the members whose nodes are not ready; empty if there are none.
func (o Observation) describeLostNodes() string {
	var lost []string
	for _, p := range o.Pods {
		if p.NodeNotReady {
			lost = append(lost, fmt.Sprintf("node %s, which runs %s, is not ready", p.Node, p.Name))
		}
	}
	return strings.Join(lost, "; ")
}

// concentration returns a reason and a message if the failure of one node or one zone would take the quorum, and empty
// strings otherwise. A cluster that survives no failure at all is not meant to survive these.
func concentration(seen Observation, voters []string) (reason, message string) {
	tolerated := len(voters) - int(quorum(len(voters)))
	if tolerated == 0 {
		return "", ""
	}

	const text = "%d of %d voters (%s) run %s %s, whose failure would stop the cluster: " +
		"move one of these voters elsewhere"
	if node, names := largestGroup(seen, voters, func(p Pod) string { return p.Node }); len(names) > tolerated {
		message = fmt.Sprintf(text, len(names), len(voters), strings.Join(names, ", "), "on node", node)
		return api.ReasonMajorityOnOneNode, message
	}

	zone, names := largestGroup(seen, voters, func(p Pod) string { return p.Zone })
	if len(names) > tolerated && seen.Zones > 1 {
		message = fmt.Sprintf(text, len(names), len(voters), strings.Join(names, ", "), "in zone", zone)
		return api.ReasonMajorityInOneZone, message
	}
	return "", ""
}

// largestGroup returns the place with the most voters, and their names. Voters in an unknown place do not count.
func largestGroup(seen Observation, voters []string, placeOf func(Pod) string) (place string, names []string) {
	groups := map[string][]string{}
	for _, p := range seen.Pods {
		ids := seen.memberIDs(func(other Pod) bool { return other.Name == p.Name }) // also if it does not answer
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
