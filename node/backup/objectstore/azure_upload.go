package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/url"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
)

// Put implements Store. A long stream is uploaded in blocks, which become a blob when the block list is committed.
func (c *azureContainer) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	source, first, err := readFirstPart(content, maxBytes)
	if err != nil {
		return err
	}
	if source.isLast(first) {
		return c.putWhole(ctx, name, first.Bytes(), first.md5, nil)
	}

	u := &blockUpload{container: c, name: name, id: rand.Text()}
	err = source.sendAll(ctx, first, u.stage)
	if err == nil {
		err = u.commit(ctx)
	}
	if err != nil {
		return u.abort(ctx, err)
	}
	return nil
}

func (c *azureContainer) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	sum := md5.Sum(content)
	return c.putWhole(ctx, name, content, sum[:], &blob.AccessConditions{
		ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)},
	})
}

func (c *azureContainer) IsExclusive(ctx context.Context, name string) (bool, error) {
	return rejectsOverwrite(func() error { return c.PutIfAbsent(ctx, name, nil) })
}

// putWhole uploads an object in a single request. The server verifies the MD5 checksum.
func (c *azureContainer) putWhole(
	ctx context.Context, name string, content, sum []byte, conditions *blob.AccessConditions,
) error {
	return c.write(ctx, name, isBusy, func(client *blockblob.Client) error {
		_, err := client.Upload(ctx, streaming.NopCloser(bytes.NewReader(content)), &blockblob.UploadOptions{
			TransactionalValidation: blob.TransferValidationTypeMD5(sum),
			AccessConditions:        conditions,
		})
		return err
	})
}

// write sends one request of an upload, and retries it after the errors that isTransient accepts.
func (c *azureContainer) write(
	ctx context.Context, name string, isTransient func(error) bool, send func(*blockblob.Client) error,
) error {
	err := c.retry(ctx, isTransient, func() error {
		client, err := c.blob(name, "")
		if err != nil {
			return err
		}
		return send(client)
	})
	return c.explain("write", name, err)
}

// blockUpload is a block upload in progress.
type blockUpload struct {
	container *azureContainer
	name      string
	// id is a random prefix for the block IDs. It is needed because all uploads to the same name share one set of
	// uncommitted blocks.
	id     string
	blocks []string // the IDs of the staged blocks
}

func (u *blockUpload) stage(ctx context.Context, p *part) error {
	// All block IDs of a blob must have the same length.
	id := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%s-%05d", u.id, len(u.blocks)))

	isTransient := mayPass
	if len(u.blocks) == 0 { // unlike in S3, no request precedes the first part
		isTransient = isBusy
	}
	err := u.container.write(ctx, u.name, isTransient, func(client *blockblob.Client) error {
		options := &blockblob.StageBlockOptions{TransactionalValidation: blob.TransferValidationTypeMD5(p.md5)}
		_, err := client.StageBlock(ctx, id, streaming.NopCloser(bytes.NewReader(p.Bytes())), options)
		return err
	})
	if err != nil {
		return err
	}

	u.blocks = append(u.blocks, id)
	return nil
}

func (u *blockUpload) commit(ctx context.Context) error {
	return u.container.write(ctx, u.name, mayPass, func(client *blockblob.Client) error {
		_, err := client.CommitBlockList(ctx, u.blocks, nil)
		return err
	})
}

// abort deletes the staged blocks, even if ctx is done. It returns the best available explanation for failure.
func (u *blockUpload) abort(ctx context.Context, failure error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()

	// Azure has no request that deletes only uncommitted blocks. Deleting the blob removes them, but would also delete
	// a complete blob, for example if only the response to the commit was lost. Check first that no blob exists.
	c := u.container
	_, err := c.stat(ctx, u.name, "")
	if bloberror.HasCode(err, bloberror.BlobNotFound) {
		_ = c.Delete(ctx, u.name) // if this fails, Azure discards the blocks after a week
		return failure
	}

	// A server that rejects a block without reading it closes the connection, and its response may be lost. A missing
	// container or a wrong key would then look like an unreachable server, so prefer the error from stat.
	_, broken := errors.AsType[*url.Error](failure)
	if broken && isPermanent(err) {
		return c.explain("write", u.name, err)
	}
	return failure
}
