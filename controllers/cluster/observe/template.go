package observe

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/resource"
)

// ValidateTemplate has the API server validate the Pod template of a StatefulSet, by a dry run of a PodTemplate. Older
// versions of Kubernetes accept a StatefulSet with an invalid template, and then cannot create the Pod of a member that
// a rolling update has stopped.
//
// The error is that of the API server: the template is invalid, or the request has failed. A rejection by an admission
// policy or a quota is no error, because their rules for PodTemplates say nothing about the members.
func ValidateTemplate(ctx context.Context, objects client.Writer, set *appsv1.StatefulSet) error {
	err := objects.Create(ctx, resource.PodTemplate(set), client.DryRunAll)
	answer, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		return err
	}

	status := answer.Status()
	failed := status.Code >= http.StatusInternalServerError || status.Code == http.StatusTooManyRequests
	invalid := status.Details != nil && slices.ContainsFunc(status.Details.Causes, isInTemplate)
	if failed || invalid {
		return err
	}
	return nil
}

func isInTemplate(cause metav1.StatusCause) bool { return strings.HasPrefix(cause.Field, "template.") }
