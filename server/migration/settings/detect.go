package settings

import (
	"context"
	"encoding/xml"
	"fmt"
	"strings"

	"cairn/s3api/client"
	"cairn/server/replication/site"
)

// Products that Detect recognizes.
const (
	MinIO     = "MinIO"
	Ceph      = "Ceph"
	SeaweedFS = "SeaweedFS"
	Garage    = "Garage"
	RustFS    = "RustFS"
	AWS       = "AWS"
	Other     = "S3"
)

// bytesMax limits a response of the old store, and each file in an export.
const bytesMax = 64 << 20

// bucketList is the response of ListBuckets.
type bucketList struct {
	XMLName xml.Name `xml:"ListAllMyBucketsResult"`
	Owner   struct{ ID, DisplayName string }
	Names   []string `xml:"Buckets>Bucket>Name"`
}

// listBuckets returns the buckets of the link's key, or none if it is not allowed to list them.
func listBuckets(ctx context.Context, link *site.Link) (list bucketList, header func(string) string, err error) {
	h, body, err := link.Do(ctx, &site.Request{Method: "GET"}, bytesMax)
	if e := client.AsError(err); e != nil && e.Code == "AccessDenied" {
		return list, e.Header.Get, nil
	} else if err != nil {
		return list, nil, err
	}
	if xml.Unmarshal(body, &list) != nil {
		return list, nil, fmt.Errorf("%s is not an S3 endpoint: specify the address of the S3 API, not that of a console", link.Site.Endpoint)
	}
	return list, h.Get, nil
}

// Detect returns the product of a store. It also proves that the store accepts the credentials.
func Detect(ctx context.Context, link *site.Link) (product string, err error) {
	list, header, err := listBuckets(ctx, link)
	if err != nil {
		return "", err
	}
	// Proxies replace the Server header, so the owner of the buckets counts, too.
	switch server, owner := strings.ToLower(header("Server")), list.Owner; {
	case strings.Contains(server, "rustfs"), owner.DisplayName == "rustfs":
		return RustFS, nil
	case strings.Contains(server, "minio"):
		return MinIO, nil
	case strings.Contains(server, "seaweedfs"):
		return SeaweedFS, nil
	case strings.Contains(server, "ceph"), strings.HasPrefix(header("X-Amz-Request-Id"), "tx0"):
		return Ceph, nil
	case server == "amazons3":
		return AWS, nil
	case strings.Contains(server, "garage"), strings.HasPrefix(owner.ID, "GK") && owner.ID == link.Site.AccessKey:
		return Garage, nil
	case owner.DisplayName == "minio":
		return MinIO, nil
	}
	return Other, nil
}

// isUnsupported reports whether a store does not have the requested operation. Any other failure may be temporary.
func isUnsupported(err error) bool {
	e := client.AsError(err)
	return e != nil && (e.Status == 501 || e.Status == 405 || e.Code == "NotImplemented" || e.Code == "UnsupportedOperation")
}

// isDenied reports whether the credentials lack a permission. Admin APIs respond with JSON, which leaves Code empty.
func isDenied(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Status == 403 && (e.Code == "AccessDenied" || e.Code == "")
}

// adminDenied is the result of adminGet for a path that the credentials may not read.
func adminDenied(path string) string { return "the credentials are not allowed to read /" + path }

// adminGet reads from an admin API whose paths look like those of objects. refused says why the store will never
// respond; errors can be temporary.
func adminGet(ctx context.Context, link *site.Link, path, query string) (body []byte, refused string, err error) {
	if link.Site.VirtualHost {
		return nil, "the admin API cannot be reached with virtual-hosted addresses", nil
	}
	first, rest, _ := strings.Cut(path, "/")
	_, body, err = link.Do(ctx, &site.Request{Method: "GET", Bucket: first, Key: rest, Query: query}, bytesMax)
	switch e := client.AsError(err); {
	case err == nil:
		return body, "", nil
	case isDenied(err):
		return nil, adminDenied(path), nil
	case isUnsupported(err), e != nil && (e.Status == 404 || e.Status == 426 || e.Status == 400 && e.Code != "RequestTimeout"):
		// A proxy without a backend also responds with 404.
		if _, _, err := listBuckets(ctx, link); err != nil {
			return nil, "", err
		}
		return nil, "the old store does not offer /" + path, nil
	}
	return nil, "", fmt.Errorf("cannot read /%s of the old store: %w", path, err)
}
