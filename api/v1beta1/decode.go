package v1beta1

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
)

// The API server accepts a number such as 1000.0000000001 as an integer, but Go does not. Clients decode a list as a
// whole, so one such number would hide all RaftClusters from the operator. The CRDs reject these numbers except in
// templates, which have too many integers for a validation rule each (see hack/crds).
//
// Decoding a template therefore never fails. A template that cannot be decoded is empty except for its Problem, and
// nothing may be built from it.

// UnmarshalJSON implements json.Unmarshaler. It records any error in Problem.
func (t *PodTemplate) UnmarshalJSON(data []byte) error {
	type fields PodTemplate // has no methods, which ends the recursion
	decoded, problem := decodeTemplate[fields](data)
	*t = PodTemplate(decoded)
	t.Problem = problem
	return nil
}

// UnmarshalJSON implements json.Unmarshaler. It records any error in Problem.
func (t *ServiceTemplate) UnmarshalJSON(data []byte) error {
	type fields ServiceTemplate // has no methods, which ends the recursion
	decoded, problem := decodeTemplate[fields](data)
	*t = ServiceTemplate(decoded)
	t.Problem = problem
	return nil
}

// decodeTemplate returns either the decoded template or a problem. It never returns a part of a template, in which a
// field such as runAsUser would be 0.
func decodeTemplate[T any](data []byte) (_ T, problem string) {
	var template, empty T
	err := json.Unmarshal(data, &template)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return empty, fmt.Sprintf("%s is the %s, which is not a valid %s",
			cmp.Or(mismatch.Field, "a field"), mismatch.Value, mismatch.Type)
	}
	if err != nil {
		return empty, err.Error()
	}
	return template, ""
}

// CheckMemberTemplates returns an error if a template for the members' Pods or their Service could not be decoded.
func (s *RaftClusterSpec) CheckMemberTemplates() error {
	return cmp.Or(
		templateError("podTemplate", s.PodTemplate.Problem),
		templateError("serviceTemplate", s.ServiceTemplate.Problem),
	)
}

// CheckJobTemplates returns an error if a template for the Pods of Jobs could not be decoded.
func (s *RaftClusterSpec) CheckJobTemplates() error {
	return cmp.Or(
		templateError("podTemplate", s.PodTemplate.Problem),
		templateError("jobPodTemplate", s.JobPodTemplate.Problem),
	)
}

func templateError(field, problem string) error {
	if problem == "" {
		return nil
	}
	return fmt.Errorf("cannot read spec.%s of the RaftCluster: %s: correct that value", field, problem)
}
