package etcdclient

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/textfile"
)

// credentials returns the user name and the password to send. They often come from files, so the padding that editors
// and shells add is removed. A blank value stays as it is, because etcd's client would not log in with an empty one.
func (c Config) credentials() (user, password string) {
	if c.Verbatim {
		return c.User, c.Password
	}
	return cmp.Or(textfile.Value([]byte(c.User)), c.User), cmp.Or(textfile.Value([]byte(c.Password)), c.Password)
}

// explainRejection adds the likely cause to the error for rejected credentials, and returns other errors unchanged.
func (c Config) explainRejection(err error) error {
	user, password := c.credentials()
	switch {
	case !errors.Is(err, rpctypes.ErrAuthFailed):
	case password != c.Password:
		return fmt.Errorf("%w: the password was sent without its newline, surrounding spaces or byte order mark: "+
			"if they belong to it, use a client certificate, or run raftsman with --verbatim-password", err)
	case strings.Contains(user, ":"):
		return fmt.Errorf("%w: the text after the colon was sent as a part of the user name", err)
	}
	return err
}

// Login authorizes HTTP requests to the members. The zero value authorizes nothing.
type Login struct {
	// Token is the value of the Authorization header.
	Token string
	// URLs are the base URLs that may receive the token. If URLs is empty, all may, so the caller must send no request
	// to a URL that it has only guessed.
	URLs []string
}

func (l Login) isFor(url string) bool {
	isBase := func(base string) bool { return strings.HasPrefix(url, strings.TrimSuffix(base, "/")+"/") }
	return l.Token != "" && (len(l.URLs) == 0 || slices.ContainsFunc(l.URLs, isBase))
}

// PasswordLogin returns a login that sends the password itself, as a standby requires, or the zero Login if there is no
// user. It returns an error if HTTP basic authentication cannot express the user name.
func (c Config) PasswordLogin() (Login, error) {
	user, password := c.credentials()
	switch {
	case user == "":
		return Login{}, nil
	case strings.Contains(user, ":"):
		return Login{}, errors.New("this request uses HTTP basic authentication, which allows no colon in a user " +
			"name: use a client certificate, or another user")
	}
	return Login{Token: "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}, nil
}

// LogIn logs in at one endpoint. The login is for c.Endpoints, and for the client URLs that the members advertise. The
// error matches rpctypes.ErrAuthFailed or rpctypes.ErrAuthNotEnabled if the member rejects the login.
func (c Config) LogIn(ctx context.Context, endpoint string) (Login, error) {
	login, err := c.requestToken(ctx, endpoint)
	if status.Code(err) == codes.Unavailable && c.isStandby(ctx, endpoint) {
		login, err = c.PasswordLogin() // a standby issues no tokens
	}
	if err != nil {
		return Login{}, c.explainRejection(rpctypes.Error(err))
	}

	client, err := c.HTTPClient(login)
	if err != nil {
		return Login{}, err
	}
	report, err := admin.Client{HTTP: client}.Status(ctx, c.URLs(endpoint)[0], admin.StatusOptions{})
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Message == admin.WrongPassword {
		err = c.explainRejection(rpctypes.ErrAuthFailed)
	}
	if err != nil {
		return Login{}, err
	}

	login.URLs = c.URLs(c.Endpoints...)
	if report.Membership != nil {
		for _, m := range report.Membership.Members {
			login.URLs = append(login.URLs, m.ClientURLs...)
		}
	}
	return login, nil
}

// requestToken requests an auth token. Like Status, it fails immediately if it cannot connect.
func (c Config) requestToken(ctx context.Context, endpoint string) (Login, error) {
	client, err := c.anonymous().Dial(endpoint)
	if err != nil {
		return Login{}, err
	}
	defer client.Close()

	user, password := c.credentials()
	request := &pb.AuthenticateRequest{Name: user, Password: password}
	response, err := pb.NewAuthClient(client.ActiveConnection()).Authenticate(ctx, request)
	return Login{Token: response.GetToken()}, err
}

// anonymous returns c without the user and the password.
func (c Config) anonymous() Config {
	return Config{Endpoints: c.Endpoints, CA: c.CA, Cert: c.Cert, Key: c.Key}
}
