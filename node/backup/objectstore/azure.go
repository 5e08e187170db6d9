package objectstore

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

var azureParameters = []string{"storageAccount", "endpoint", "ca", "credentials"}

var storageAccountPattern = regexp.MustCompile(`^[a-z0-9]{3,24}$`)

// azureContainer is a Store in Azure Blob Storage. It stores objects as block blobs.
type azureContainer struct {
	remote
	account  string
	endpoint *url.URL
	// credentials is the directory that contains the secret, or "" to use the environment.
	credentials credentialFiles
	transport   *http.Transport
	// identityClient requests Microsoft Entra ID tokens if there is no secret.
	identityClient *http.Client

	mu sync.Mutex
	// current is the client that was created for secret, or nil before the first request.
	current *container.Client
	secret  azureSecret
}

func openAzure(location string) (*azureContainer, error) {
	r, query, err := parseRemote(location, "azblob://CONTAINER/PREFIX", azureParameters)
	if err != nil {
		return nil, err
	}

	c := &azureContainer{remote: r}
	if err := c.configure(query); err != nil {
		return nil, fmt.Errorf("location %s: %w", c, err)
	}
	return c, nil
}

// configure applies the location's query parameters (see the package documentation). Its errors never quote a value,
// because a secret may have been put in the wrong parameter.
func (c *azureContainer) configure(query url.Values) (err error) {
	// Azure converts backslashes to slashes, so listing the prefix would not find the backups.
	if strings.Contains(c.prefix, `\`) {
		return errors.New("the prefix is not valid: remove backslashes, and separate directories with slashes")
	}

	c.account = cmp.Or(query.Get("storageAccount"), os.Getenv("AZURE_STORAGE_ACCOUNT"))
	if !storageAccountPattern.MatchString(c.account) {
		return errors.New("the storage account is missing or not valid: set the parameter storageAccount, " +
			"or AZURE_STORAGE_ACCOUNT, to its name of 3 to 24 lowercase letters and digits")
	}

	c.endpoint, err = url.Parse(cmp.Or(query.Get("endpoint"), "https://"+c.account+".blob.core.windows.net"))
	if err != nil || !validEndpoint(c.endpoint) {
		return errors.New("the endpoint is not valid: " +
			"write it as https://HOST or https://HOST:PORT/ACCOUNT, without credentials or a SAS token")
	}

	c.credentials = credentialFiles(query.Get("credentials"))
	if c.credentials == "" {
		c.identityClient = identityClient()
	}

	c.transport, err = c.newTransport(c.endpoint.Scheme == "https", query.Get("ca"))
	return err
}

// LockPeriod returns 0, because uploads do not request an immutability policy. If the container has such a policy,
// Delete fails instead.
func (*azureContainer) LockPeriod() time.Duration { return 0 }

// blob returns a client for the given version of the named object. "" selects the current version.
func (c *azureContainer) blob(name, version string) (*blockblob.Client, error) {
	client, err := c.client()
	if err != nil {
		return nil, err
	}

	current := client.NewBlockBlobClient(c.key(name))
	if version == "" {
		return current, nil
	}
	return current.WithVersionID(version)
}

func (c *azureContainer) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return get(ctx, c, name)
}

func (c *azureContainer) request(
	ctx context.Context, name, version string, offset int64, etag string,
) (objectResponse, error) {
	client, err := c.blob(name, version)
	if err != nil {
		return objectResponse{}, err
	}

	options := &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: offset}}
	if etag != "" {
		options.AccessConditions = &blob.AccessConditions{
			ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfMatch: new(azcore.ETag(etag))},
		}
	}

	r, err := client.DownloadStream(ctx, options)
	return objectResponse{
		objectInfo:   azureInfo(r.ContentLength, r.ETag, r.LastModified),
		contentRange: valueOf(r.ContentRange),
		body:         r.Body,
	}, err
}

func (c *azureContainer) stat(ctx context.Context, name, version string) (objectInfo, error) {
	client, err := c.blob(name, version)
	if err != nil {
		return objectInfo{}, err
	}

	r, err := client.GetProperties(ctx, nil)
	return azureInfo(r.ContentLength, r.ETag, r.LastModified), err
}

func azureInfo(size *int64, etag *azcore.ETag, modified *time.Time) objectInfo {
	info := objectInfo{size: -1, etag: string(valueOf(etag)), modified: valueOf(modified)}
	if size != nil {
		info.size = *size
	}
	return info
}

// valueOf dereferences a response field, and returns the zero value if the server omitted the field.
func valueOf[T any](field *T) (value T) {
	if field != nil {
		value = *field
	}
	return value
}

// Delete implements Store. It never deletes the Azure snapshots that a user has taken of a blob, so it fails for a blob
// that has snapshots.
func (c *azureContainer) Delete(ctx context.Context, name string) error {
	client, err := c.blob(name, "")
	if err == nil {
		_, err = client.Delete(ctx, nil)
	}

	if bloberror.HasCode(err, bloberror.BlobNotFound) {
		return nil
	}
	return c.explainAccess("delete", name, err)
}

// explainAccess is like explain, but wraps ErrInaccessible if the request was denied for this particular blob, for
// example by an immutability policy or an Azure blob lease.
func (c *azureContainer) explainAccess(verb, name string, err error) error {
	denied := bloberror.HasCode(err,
		bloberror.AuthorizationPermissionMismatch,
		bloberror.BlobImmutableDueToPolicy,
		"BlobImmutableDueToLegalHold",
		bloberror.LeaseIDMissing,
		bloberror.SnapshotsPresent,
	)
	if denied {
		return inaccessibleError{c.explain(verb, name, err)}
	}
	return c.explain(verb, name, err)
}

// azureRemedies maps Azure Blob Storage error codes to advice for the user.
var azureRemedies = map[string]string{
	"AuthenticationFailed": "correct the credentials, renew an expired SAS token, " +
		"and check the storage account's name and the clock of this machine",
	"AuthorizationFailure": "correct the credentials, " +
		"and check that the storage account's network rules allow this machine",
	"AuthorizationPermissionMismatch": "assign the role Storage Blob Data Contributor to the identity, " +
		"or use a SAS token with the permissions read, write, delete and list",
	"AuthorizationResourceTypeMismatch":  "use a SAS token for the container and its blobs",
	"AuthorizationSourceIPMismatch":      "use a SAS token that allows the address of this machine",
	"InvalidAuthenticationInfo":          "correct the credentials, and use an identity of the account's tenant",
	"NoAuthenticationInformation":        "correct the credentials",
	"KeyBasedAuthenticationNotPermitted": "use workload identity, or allow shared key access to the storage account",
	"AccountIsDisabled":                  "enable the storage account or its subscription",
	"ContainerNotFound":                  "create the container, or correct its name",
	"ContainerBeingDeleted":              "create the container again, or correct its name",
	"InvalidResourceName":                "correct the name of the container",
	"BlobArchived":                       "rehydrate the blob from the archive tier",
	"BlobBeingRehydrated":                "wait until the blob is rehydrated",
	"BlobImmutableDueToPolicy":           "keep backups for at least as long as the immutability policy protects them",
	"BlobImmutableDueToLegalHold":        "clear the legal hold",
	"LeaseIdMissing":                     "break the lease on the blob",
	"SnapshotsPresent":                   "delete the snapshots of the blob",
	"ServerBusy":                         "try again",
	"OperationTimedOut":                  "try again",
}

// explain adds the operation, the object's URL and advice to err. It returns nil if err is nil.
func (c *azureContainer) explain(verb, name string, err error) error {
	if err == nil {
		return nil
	}

	what := verb + " " + c.url(name)
	response, answered := errors.AsType[*azcore.ResponseError](err)
	isImmutable := bloberror.HasCode(err, bloberror.BlobImmutableDueToPolicy, "BlobImmutableDueToLegalHold")
	switch {
	case !answered:
		return explainUnanswered(what, err)
	case bloberror.HasCode(err, bloberror.BlobNotFound) && verb == "list":
		// The server has interpreted the container name as a blob name.
		return fmt.Errorf("%s: the endpoint includes a container: remove it from the endpoint", what)
	case bloberror.HasCode(err, bloberror.BlobNotFound):
		return fmt.Errorf("%s: %w", what, ErrNotFound)
	case bloberror.HasCode(err, bloberror.BlobAlreadyExists, bloberror.ConditionNotMet),
		isImmutable && verb == "write": // only an existing blob is immutable
		return fmt.Errorf("%s: %w", what, ErrExists)
	}

	code := cmp.Or(response.ErrorCode, fmt.Sprint("status ", response.StatusCode))
	advice := cmp.Or(azureRemedies[code], "check the endpoint and the settings of the storage account")
	if expiry, expired := c.sasExpiry(); expired && response.StatusCode == http.StatusForbidden {
		advice = fmt.Sprintf("the SAS token expired at %s: renew it", expiry.Format(time.RFC3339))
	}
	return fmt.Errorf("%s: %s (%s); %s", what, azureMessage(response.RawResponse), code, advice)
}

// azureMessage returns the first line of the message in an error response. The remaining lines contain a request ID and
// a time, which would change the cluster's status on every attempt. The SDK's own error text is unsuitable, because it
// has many lines, and includes details in which the server echoes the request's signature.
func azureMessage(response *http.Response) string {
	var body struct{ Message string }
	payload, _ := runtime.Payload(response) // without a body, the status text is used
	_ = xml.Unmarshal(payload, &body)

	message, _, _ := strings.Cut(body.Message, "\n")
	return cmp.Or(strings.TrimRight(message, ".\r "), http.StatusText(response.StatusCode))
}
