package main

// planner returns bugs of the operator's decisions: what it does to members, in which order, and based on which
// report.
func planner() []bug {
	return []bug{
		one("a lost voter removed before another is promoted", "controllers/cluster/plan/members.go",
			"seen.superseded(e) && (!isVoter(e) || len(votersOfSameName(m, e)) > 0) {", "seen.superseded(e) {"),
		one("a member removed before its replacement is promoted", "controllers/cluster/plan/grow.go",
			"		change.Promote = append(change.Promote, id)\n		change.Remove", "		change.Promote = nil\n		change.Remove"),
		one("two membership changes at once", "controllers/cluster/plan/members.go",
			"	if !m.Joint && m.Committed {\n		return Step{}, false\n	}", "	if !m.Joint || m.Committed {\n		return Step{}, false\n	}"),
		one("a second change before the first is committed", "controllers/cluster/plan/members.go",
			"	if !m.Joint && m.Committed {", "	if !m.Joint {"),
		one("the disruption budget lowered before the cluster shrinks", "controllers/cluster/plan/members.go",
			"	if need := max(budget(len(before)), budget(len(after))); *seen.MinAvailable < need {",
			"	if need := budget(len(after)); *seen.MinAvailable != need {"),
		one("the disruption budget raised after the cluster has grown", "controllers/cluster/plan/grow.go",
			"	if need := max(budget(len(before)), budget(len(after))); *seen.MinAvailable < need {",
			"	if need := budget(len(before)); *seen.MinAvailable < need {"),
		one("the disruption budget of a joint membership computed from one half only", "controllers/cluster/plan/quorum.go",
			"	return max(budget(len(m.Voters())), budget(len(m.OldVoters())))", "	return budget(len(m.Voters()))"),
		{"a cluster bootstrapped again after it was initialized", []piece{
			{"controllers/cluster/plan/bootstrap.go", "	if seen.Persisted.Initialized || seen.Persisted.BootstrapMember == \"\" {\n		return Step{}, false\n	}\n\n	p, ok := seen.podOfMember(seen.Persisted.BootstrapMember)",
				"	if seen.Persisted.BootstrapMember == \"\" {\n		return Step{}, false\n	}\n	p, ok := seen.pod(seen.Pods[0].Name)"},
			{"controllers/cluster/plan/bootstrap.go", "	case !ok || p.Report.State != admin.StateUnjoined:", "	case !ok || p.Report == nil || p.Report.State != admin.StateUnjoined:"},
			{"controllers/cluster/plan/next.go", "	deleting, paused, awaitGarbageCollection,", "	deleting, paused, founding, awaitGarbageCollection,"},
			{"controllers/cluster/plan/next.go", "func paused(want Spec,", "func founding(want Spec, seen Observation) (Step, bool) {\n	if len(seen.Pods) == 0 {\n		return Step{}, false\n	}\n	return requestBootstrap(want, seen)\n}\n\nfunc paused(want Spec,"},
		}},
		one("a cluster abandoned after it was initialized", "controllers/cluster/plan/bootstrap.go",
			"seen.Persisted.ClusterID == \"\" || seen.Persisted.Initialized || seen.Available()", "seen.Persisted.ClusterID == \"\" || seen.Available()"),
		one("a bootstrap member recorded before every Pod has reported an empty disk", "controllers/cluster/plan/bootstrap.go",
			"		case !ok || p.Report == nil:\n", "		case !ok || p.Report == nil && n > 0:\n			continue\n		case p.Report == nil:\n"),
		one("members removed by position in the list instead of ordinal when shrinking", "controllers/cluster/plan/members.go",
			"	removed := m.ids(func(e admin.Member) bool { return want.Ordinal(e.Name) >= want.Replicas })",
			"	removed := m.ids(func(admin.Member) bool { return true })\n	removed = removed[min(len(removed), int(want.Replicas)):]"),
		one("an unreachable member treated as lost", "controllers/cluster/plan/members.go",
			"	if !ok || p.Report == nil || p.Report.MemberID == \"\" || p.Report.MemberID == e.ID {\n		return false\n	}",
			"	if ok && p.Report == nil {\n		return true\n	}\n	if !ok || p.Report.MemberID == \"\" || p.Report.MemberID == e.ID {\n		return false\n	}"),
		one("an unreachable Pod of an old revision treated as stopped", "controllers/cluster/plan/next.go",
			"p.Report == nil && (!p.Running || seen.Persisted.ClusterID == \"\")", "p.Report == nil"),
		one("a change planned on a follower's configuration index", "controllers/cluster/plan/observation.go",
			"	if leader, ok := o.Leader(); ok {\n		return leader.membership()\n	}\n	var newest *Membership",
			"	var newest *Membership"),
		one("a learner added on a stale configuration index", "controllers/cluster/plan/grow.go",
			"	change := ChangeMembership{Leader: leader, Index: m.Index}\n	var names", "	change := ChangeMembership{Leader: leader, Index: m.Index - 1}\n	var names"),
		one("a learner promoted before it has caught up", "controllers/cluster/plan/quorum.go",
			"	return p.Active && (p.Caught || (p.Mode == \"stream\" && e.Suffrage != admin.SuffrageLearner))", "	return p.Active || e.Suffrage == admin.SuffrageOutgoing"),
		one("the leader restarted before it has transferred leadership", "controllers/cluster/plan/roll.go",
			"	if next.Name == leader.Name && len(voters) > 1 {", "	if next.Name == leader.Name && len(voters) > 99 {"),
		one("the next Pod restarted before the last one is ready", "controllers/cluster/plan/roll.go",
			"serves := !p.Terminating && p.Ready && p.Report != nil && isHealthy(leader, p.Report.MemberID)", "serves := !p.Terminating || p.Ready"),
		// Two checks prevent each of these bugs: the rule itself, and the order of the rules.
		{"a volume deleted before its member is removed", []piece{
			{"controllers/cluster/plan/grow.go", "want.KeepVolumes || m.has(c.MemberID) {", "want.KeepVolumes {"},
			{"controllers/cluster/plan/next.go", "evictBeforeDataLoss, removeMembers,", "evictBeforeDataLoss, deleteVolumes, removeMembers,"},
		}},
		{"Pods deleted before their members are removed", []piece{
			{"controllers/cluster/plan/grow.go", "		if want.Ordinal(e.Name) >= want.Replicas {\n			return Step{",
				"		if want.Ordinal(e.Name) > want.Replicas+99 {\n			return Step{"},
			{"controllers/cluster/plan/next.go", "evictBeforeDataLoss, removeMembers,", "evictBeforeDataLoss, scaleIn, removeMembers,"},
		}},
		one("the size changed although the StatefulSet was changed since", "controllers/cluster/act/objects.go",
			"set.Spec.Replicas != nil && *set.Spec.Replicas == planned.Replicas", "set.Spec.Replicas != nil"),
		// The API server also rejects the request, because of the UID precondition in it.
		{"a Pod deleted that replaced the one in the plan", []piece{
			{"controllers/cluster/act/act.go", "	if string(pod.UID) != planned.UID || pod.Status.PodIP != planned.IP ||", "	if pod.Status.PodIP != planned.IP ||"},
			{"controllers/cluster/act/act.go", "	only := metav1.NewUIDPreconditions(planned.UID)", "	only := metav1.NewUIDPreconditions(string(pod.UID))"},
		}},
		one("a step executed after the spec has changed", "controllers/cluster/act/act.go",
			"	if live.UID != c.UID || live.ResourceVersion != c.ResourceVersion ||", "	if live.UID != c.UID ||"),
	}
}

// recoveryBugs returns bugs in the fences of a recovery from a lost quorum.
func recoveryBugs() []bug {
	return []bug{
		one("a recovery although a majority has its data", "controllers/cluster/plan/recovery.go",
			"	case haveQuorumOfData(seen, m.Voters()) && haveQuorumOfData(seen, m.OldVoters()):", "	case false:"),
		one("a recovery from the longest log instead of the newest", "controllers/cluster/plan/recovery.go",
			"cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))", "cmp.Compare(a.Last, b.Last)"),
		one("a recovery confirmed for other logs", "controllers/cluster/plan/recovery.go",
			"pod.Report.MemberID, pod.Report.LastTerm, pod.Report.Last)", "pod.Report.MemberID)"),
		one("a recovery that starts Pods before their template names the old cluster", "controllers/cluster/plan/recovery.go",
			" || !slices.Equal(set.AbandonedClusters, seen.Persisted.AbandonedClusters) {", " {"),
	}
}

// certificateBugs returns the bugs in the operator's decisions about roots and TLS modes.
func certificateBugs() []bug {
	return []bug{
		one("a root that signs before all members trust it", "controllers/cluster/authority/input.go", " && len(in.awaited(digest)) == 0", ""),
		one("a client root removed while its certificates are valid", "controllers/cluster/authority/next.go",
			"s.ClientCA.retire(in.Now, Lifetime(in.Cluster),", "s.ClientCA.retire(in.Now, 0,"),
		one("plain-text clients accepted while authentication is enabled", "controllers/cluster/authority/modes.go", " && authDisabled(in.Seen) && ", " && "),
	}
}

// accessBugs returns bugs in the access of ServiceAccounts.
func accessBugs() []bug {
	return []bug{
		one("a new cluster opened to clients without authentication", "controllers/cluster/plan/members.go",
			"	if lacksAuthentication(seen, leader) {", "	if false {"),
		one("a certificate for a ServiceAccount of the same name in another namespace", "controllers/signer/requests.go",
			"e.Namespace == r.Namespace && ", ""),
	}
}
