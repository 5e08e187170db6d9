package plan

import "raftsman.dev/controllers/cluster/model"

// Aliases for the types of package model that the signatures of the rules consist of.
type (
	Spec        = model.Spec
	Observation = model.Observation
	Step        = model.Step
	Pod         = model.Pod
	Claim       = model.Claim
	Membership  = model.Membership
)
