package objects

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// RepeatedSettings contains the settings of an upload that a part or a completion names again. Only CreateUpload can
// choose them, so a request with other values is rejected: its success would be untrue.
type RepeatedSettings struct {
	Encryption *EncryptionInput     // nil: not named. The key of SSE-C has its own check
	Class      storage.StorageClass // "": not named
}

func (s *Store) checkRepeated(
	ctx context.Context, acct Account, b *Bucket, key storage.Key, up *metapb.UploadRow, r RepeatedSettings,
) error {
	differs := func(setting string) error {
		return errs.Newf(errs.InvalidRequest, "upload", string(key),
			"The upload was created with another %s than this request names. Specify it in CreateMultipartUpload.", setting)
	}
	asked, enc := r.Encryption, up.GetAttributes().GetEncryption()
	switch {
	case r.Class != "" && r.Class != putClass(up.GetAttributes()):
		return differs("storage class")
	case asked == nil || asked.Mode == metapb.Encryption_SSE_C:
		return nil
	case asked.Mode != metapb.Encryption_NONE && asked.Mode != enc.GetMode():
		return differs("encryption")
	case enc.GetMode() != metapb.Encryption_SSE_KMS:
		return nil
	case asked.BucketKey != nil && *asked.BucketKey != enc.BucketKey:
		return differs("setting of the bucket key")
	case asked.Context != nil && !slices.EqualFunc(asked.Context, enc.Context, metapb.Equal):
		return differs("encryption context")
	case asked.Master == "" || asked.Master == enc.Master:
		return nil
	}
	acct.Request.Keys = boundTo{acct.Request.Keys, b.Name, key, enc}
	arn, err := s.cfg.Keys.Find(ctx, acct, "kms:GenerateDataKey", asked.Master)
	if err == nil && arn != enc.Master {
		return differs("KMS key")
	}
	return err
}
