package objectstore

import (
	"context"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
)

// This file implements objectServer for S3, which the resumable download in download.go builds on.

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return get(ctx, b, name)
}

func (b *bucket) request(ctx context.Context, name, version string, offset int64, etag string) (objectResponse, error) {
	options := minio.GetObjectOptions{VersionID: version}
	if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	_ = options.SetMatchETag(etag) // fails only for "", which means no condition

	body, info, header, err := b.core().GetObject(ctx, b.name, b.key(name), options)
	return objectResponse{objectInfo: s3Info(info), contentRange: header.Get("Content-Range"), body: body}, err
}

func (b *bucket) stat(ctx context.Context, name, version string) (objectInfo, error) {
	info, err := b.client.StatObject(ctx, b.name, b.key(name), minio.StatObjectOptions{VersionID: version})
	return s3Info(info), err
}

func s3Info(info minio.ObjectInfo) objectInfo {
	return objectInfo{size: info.Size, etag: info.ETag, modified: info.LastModified}
}

func (b *bucket) isListed(ctx context.Context, name string) bool {
	key := b.key(name)
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: key}) {
		if o.Err != nil || o.Key == key {
			return o.Err == nil
		}
	}
	return false
}
