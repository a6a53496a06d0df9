package s3api

import (
	"cmp"
	"net/http"
	"slices"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// setting is a configuration of a bucket that affects only its own requests, and perhaps a check in this package.
// Neither ranges nor workers use it. To add a setting, add an entry to settings.
type setting struct {
	sub           string     // the query parameter that selects it
	get, put, del string     // the operations
	read, write   string     // their actions
	remove        string     // action of del, if it is not write
	absent        s3err.Code // error of get if the bucket has none
	status        int        // of put's response; 0: 200
	kept          keeper
}

// keeper reads, checks, stores and shows a setting.
type keeper interface {
	// show writes the document that get returns. It returns false if the bucket has none.
	show(q *request, b *objects.Bucket) bool
	// change stores the content of a document. If doc is nil, it removes the setting.
	change(q *request, doc []byte) error
}

// settings returns all settings. New ones are stored as in named.
func settings() []setting {
	return []setting{
		{
			sub: "tagging", get: "GetBucketTagging", put: "PutBucketTagging", del: "DeleteBucketTagging", read: "s3:GetBucketTagging", write: "s3:PutBucketTagging",
			absent: s3err.NoSuchTagSet, status: http.StatusNoContent, kept: typed[[]*metapb.KV]{
				parse: parseBucketTags,
				print: func(q *request, tags []*metapb.KV) { q.tagging(tags) },
				load:  func(b *objects.Bucket) ([]*metapb.KV, bool) { return b.Tags, len(b.Tags) > 0 },
				store: storeBucketTags,
			},
		},
		{
			sub: "publicAccessBlock", get: "GetPublicAccessBlock", put: "PutPublicAccessBlock", del: "DeletePublicAccessBlock",
			read: "s3:GetBucketPublicAccessBlock", write: "s3:PutBucketPublicAccessBlock",
			absent: s3err.NoSuchPublicAccessBlockConfiguration, kept: typed[*objects.PublicAccessBlock]{
				parse: parsePublicAccessBlock,
				print: printPublicAccessBlock,
				load: func(b *objects.Bucket) (*objects.PublicAccessBlock, bool) {
					return b.PublicAccessBlock, b.PublicAccessBlock != nil
				},
				store: func(q *request, p *objects.PublicAccessBlock, _ bool) error {
					return q.h.backend.PutBucketPublicAccessBlock(q.r.Context(), q.acct, q.bucket, p)
				},
			},
		},
		{
			sub: "ownershipControls", get: "GetBucketOwnershipControls", put: "PutBucketOwnershipControls", del: "DeleteBucketOwnershipControls",
			read: "s3:GetBucketOwnershipControls", write: "s3:PutBucketOwnershipControls",
			absent: s3err.OwnershipControlsNotFoundError, kept: typed[string]{
				parse: parseOwnership,
				print: printOwnership,
				load: func(b *objects.Bucket) (string, bool) {
					return cmp.Or(b.Ownership, objects.BucketOwnerEnforced), b.OwnershipControls
				},
				store: putOwnership,
			},
		},
		corsSetting(),
		encryptionSetting(),
		websiteSetting(),
	}
}

// typed stores a setting as a T, with load and store. It is for settings of the first version, which have their own
// fields in a bucket.
type typed[T any] struct {
	parse func(doc []byte) (T, error)               // reads and checks a document
	print func(q *request, v T)                     // writes the document
	load  func(b *objects.Bucket) (v T, there bool) // from the bucket in its current state
	store func(q *request, v T, there bool) error   // there is false, and v the zero value, to remove it
}

func (k typed[T]) show(q *request, b *objects.Bucket) bool {
	v, there := k.load(b)
	if there {
		k.print(q, v)
	}
	return there
}

func (k typed[T]) change(q *request, doc []byte) (err error) {
	var v T
	if doc != nil {
		if v, err = k.parse(doc); err != nil {
			return err
		}
	}
	return k.store(q, v, doc != nil)
}

// named stores a setting in the store under a name. parse converts the document to the stored value, and print writes
// that value below the root.
func named(name, root string, parse func(doc []byte) ([]byte, error), print func(w *s3xml.Writer, kept []byte)) keeper {
	return typed[[]byte]{
		parse: parse,
		print: func(q *request, v []byte) {
			q.document(root)
			print(&q.out, v)
			q.out.Close(root)
		},
		load: func(b *objects.Bucket) ([]byte, bool) { v, there := b.Settings[name]; return v, there },
		store: func(q *request, v []byte, there bool) error {
			if !there {
				return q.h.backend.DeleteBucketSetting(q.r.Context(), q.acct, q.bucket, name)
			}
			return q.h.backend.PutBucketSetting(q.r.Context(), q.acct, q.bucket, name, slices.Clone(v)) // v may be in the request's buffer
		},
	}
}

// settingOperations returns the operations of settings.
func settingOperations(all []setting) (ops []operation) {
	for _, s := range all {
		ops = append(ops,
			operation{name: s.get, action: s.read, method: http.MethodGet, scope: bucket, sub: s.sub, handle: func(q *request) (*response, error) {
				b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
				if err != nil {
					return nil, err
				}
				if !s.kept.show(q, &b) {
					return nil, s3err.New(s.absent, "", s3err.Field{Name: "BucketName", Value: q.bucket})
				}
				return q.ok(), nil
			}},
			operation{name: s.put, action: s.write, method: http.MethodPut, scope: bucket, sub: s.sub, handle: func(q *request) (*response, error) {
				doc, err := q.readXML()
				if err != nil {
					return nil, err
				}
				if doc == nil {
					doc = []byte{} // an empty document, which the setting must check
				}
				if err := s.kept.change(q, doc); err != nil {
					return nil, err
				}
				return q.withStatus(s.status), nil
			}},
			operation{name: s.del, action: cmp.Or(s.remove, s.write), method: http.MethodDelete, scope: bucket, sub: s.sub, handle: func(q *request) (*response, error) {
				return q.noContent(s.kept.change(q, nil))
			}})
	}
	return ops
}

// Some settings exist at S3 but cannot be set here. Tools request them without needing them, so the response is that
// the bucket has none, which is true. Requests to set them are rejected.

// fixed returns a handler that sends the owner a document that is the same for every bucket. inner is its XML below the
// root.
func fixed(root, inner string) func(*request) (*response, error) {
	return func(q *request) (*response, error) {
		if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
			return nil, err
		}
		q.document(root)
		q.out.B = append(q.out.B, inner...)
		q.out.Close(root)
		return q.ok(), nil
	}
}

// onlyValue returns a handler that accepts a document with the value that every bucket has, so that tools can write
// back what they have read. root has one element, whose only supported value is has. others are S3's other values, with
// "" if the element can be absent.
func onlyValue(root, element, has string, others ...string) func(*request) (*response, error) {
	return func(q *request) (*response, error) {
		doc, err := q.readXML()
		if err != nil {
			return nil, err
		}
		value, err := s3xml.ParseValue(doc, root, element, append(slices.Clip(others), has)...)
		if err != nil {
			return nil, xmlError(err)
		}
		if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
			return nil, err
		}
		if value != has && value != "" {
			return nil, s3err.New(s3err.NotImplemented, "The "+element+" "+value+" is not implemented: it is "+has+" for all buckets.", s3err.Field{Name: "Element", Value: element})
		}
		return q.ok(), nil
	}
}

// lastPage is the content of an empty list of configurations.
const lastPage = "<IsTruncated>false</IsTruncated>"

// noSuchConfiguration reads or deletes a configuration of a kind that no bucket can have.
func noSuchConfiguration(q *request) (*response, error) {
	if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
		return nil, err
	}
	return nil, s3err.New(s3err.NoSuchConfiguration, "")
}
