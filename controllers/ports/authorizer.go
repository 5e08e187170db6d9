package ports

import (
	"context"
	"crypto/sha256"
	"net/http"
	"strings"
	"time"

	"github.com/go-logr/logr"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/utils/lru"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Limits on token reviews, so that clients cannot use the operator to overload the API server.
const (
	reviewsPerSecond = 5
	reviewBurst      = 20
	reviewTimeout    = 10 * time.Second
	maxKnownTokens   = 64
)

// authorizer is an HTTP middleware that passes a request on only if the API server authenticates its bearer token
// (TokenReview) and authorizes the user (SubjectAccessReview). It does not cache the results. Tokens that passed their
// last review are "known", and have a separate rate limit, so that a flood of invalid tokens cannot lock out
// Prometheus.
type authorizer struct {
	next                   http.Handler
	apiServer              client.Writer
	log                    logr.Logger
	known                  *lru.Cache // the SHA-256 hashes of the known tokens
	knownRate, unknownRate flowcontrol.RateLimiter
}

func newAuthorizer(next http.Handler, apiServer client.Writer, log logr.Logger) *authorizer {
	return &authorizer{
		next:        next,
		apiServer:   apiServer,
		log:         log,
		known:       lru.New(maxKnownTokens),
		knownRate:   flowcontrol.NewTokenBucketRateLimiter(reviewsPerSecond, reviewBurst),
		unknownRate: flowcontrol.NewTokenBucketRateLimiter(reviewsPerSecond, reviewBurst),
	}
}

// ServeHTTP implements http.Handler.
func (a *authorizer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch code := a.authorize(r); code {
	case http.StatusOK:
		a.next.ServeHTTP(w, r)
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "no valid bearer token: send the token of a ServiceAccount", code)
	case http.StatusForbidden:
		http.Error(w, "this user may not get /metrics: bind the operator's metrics-reader ClusterRole to it", code)
	default:
		http.Error(w, "cannot check the token: retry later, or see the operator's log", code)
	}
}

// authorize returns the HTTP status for a request.
func (a *authorizer) authorize(r *http.Request) int {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || token == "" {
		return http.StatusUnauthorized
	}

	key, rate := sha256.Sum256([]byte(token)), a.unknownRate
	if _, known := a.known.Get(key); known {
		rate = a.knownRate
	}
	if !rate.TryAccept() {
		return http.StatusTooManyRequests
	}

	code, err := a.review(r.Context(), token)
	if err != nil {
		a.log.Error(
			err, "cannot check the token of a request for metrics; if the review is forbidden, "+
				"set the chart's value metrics.clusterRoles")
		return http.StatusServiceUnavailable
	}
	if code == http.StatusOK {
		a.known.Add(key, nil)
	} else {
		a.known.Remove(key)
	}
	return code
}

// review asks the API server to authenticate and authorize the token, and returns the result as an HTTP status.
func (a *authorizer) review(ctx context.Context, token string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()

	identity := &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}
	if err := a.apiServer.Create(ctx, identity); err != nil || !identity.Status.Authenticated {
		return http.StatusUnauthorized, err
	}

	user := identity.Status.User
	access := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
		User:                  user.Username,
		UID:                   user.UID,
		Groups:                user.Groups,
		Extra:                 map[string]authorizationv1.ExtraValue{},
		NonResourceAttributes: &authorizationv1.NonResourceAttributes{Verb: "get", Path: metricsPath},
	}}
	for key, values := range user.Extra {
		access.Spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	if err := a.apiServer.Create(ctx, access); err != nil || !access.Status.Allowed {
		return http.StatusForbidden, err
	}
	return http.StatusOK, nil
}
