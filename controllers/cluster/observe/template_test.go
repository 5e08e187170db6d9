package observe

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestValidateTemplate(t *testing.T) {
	kind := schema.GroupKind{Kind: "PodTemplate"}
	templates := corev1.Resource("podtemplates")
	noImage := field.Required(field.NewPath("template", "spec", "containers").Index(1).Child("image"), "")

	for _, c := range []struct {
		name     string
		answer   error
		accepted bool
	}{
		{"valid", nil, true},
		{"the name is taken", apierrors.NewAlreadyExists(templates, "demo"), true},
		{"denied by a quota", apierrors.NewForbidden(templates, "demo", errors.New("exceeded quota")), true},
		{"denied by a policy", apierrors.NewInvalid(kind, "demo", nil), true},
		{"invalid", apierrors.NewInvalid(kind, "demo", field.ErrorList{noImage}), false},
		{"overloaded", apierrors.NewTooManyRequests("later", 1), false},
		{"unavailable", apierrors.NewServiceUnavailable("later"), false},
		{"no answer", io.ErrUnexpectedEOF, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			create := func(_ context.Context, _ client.WithWatch, _ client.Object, with ...client.CreateOption) error {
				if !slices.Contains(with, client.CreateOption(client.DryRunAll)) {
					t.Error("the request is not a dry run")
				}
				return c.answer
			}
			server := interceptor.NewClient(nil, interceptor.Funcs{Create: create})

			err := ValidateTemplate(t.Context(), server, &appsv1.StatefulSet{})
			if (err == nil) != c.accepted {
				t.Errorf("got %v for the answer %v", err, c.answer)
			}
		})
	}
}
