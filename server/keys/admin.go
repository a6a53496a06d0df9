// Package keys implements the operations of the admin API for encryption keys. Its subdirectories contain the parts
// that a node runs.
package keys

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Config has the parts of a node that the operations use.
type Config struct {
	Keys       *kms.Service
	Escrow     *escrow.Keeper
	Store      Store
	Accounts   func() []iam.Account
	BucketName func(context.Context, storage.BucketID) (string, error)
	Names      func(context.Context) status.NameFilter // hides the names that the caller may not see
	Logger     *slog.Logger
}

// Store encrypts existing objects and metadata, and reports their state.
type Store interface {
	Status(ctx context.Context) status.Status
	Encrypting(ctx context.Context) []status.Encrypting
	EncryptAll(ctx context.Context, bucket string, off bool) (buckets int, err error)
	RotateMetadataKeys() error
}

type service struct{ Config }

// AdminHandlers serves the operations of the admin API for keys and encryption.
func AdminHandlers(cfg Config) []admin.Handler {
	s := &service{cfg}
	return append([]admin.Handler{
		admin.ListKeys.Handle(s.listKeys),
		admin.CreateKey.Handle(s.createKey),
		admin.GetKey.Handle(s.getKey),
		admin.ChangeKey.Handle(s.changeKey),
		admin.PutKeyService.Handle(s.putKeyService),
		admin.RemoveKeyService.Handle(s.Keys.RemoveService),
		admin.GetEncryption.Handle(func(ctx context.Context, _ admin.None) ([]status.Encrypting, error) {
			return append([]status.Encrypting{}, s.Names(ctx).Encrypting(s.Store.Encrypting(ctx))...), nil // never null
		}),
		admin.EncryptBuckets.Handle(func(ctx context.Context, in admin.EncryptRequest) (admin.EncryptResponse, error) {
			n, err := s.Store.EncryptAll(ctx, in.Bucket, in.Off)
			return admin.EncryptResponse{Buckets: n}, err
		}),
	}, admin.KeyBackupHandlers(s.exportKeys, s.confirmExport, s.importKeys)...)
}

// keysShownMax limits the number of listed keys.
const keysShownMax = 100_000

// storeKey is the name of the key that SSE-S3 uses.
const storeKey = "store"

// findKey returns a key by the name that operators use. An alias belongs to the root account.
func (s *service) findKey(ctx context.Context, name string) (*kms.Key, error) {
	number := ""
	if strings.HasPrefix(name, "alias/") {
		number = policy.AccountNumber(config.AccountID(config.RootName))
	}
	k, err := s.Keys.Key(ctx, number, name)
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.NotFound, "", name, "there is no such key: 'cairn keys list' shows all")
	}
	return k, err
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func (s *service) keyState(k *kms.Key) admin.KeyState {
	out := admin.KeyState{ID: k.ID, ARN: k.ARN, Description: k.Description, State: "enabled", DeleteAt: timeOrNil(k.DeleteAt), Created: k.Created, Next: timeOrNil(k.NextRotation()),
		Versions: len(k.Versions), Service: k.Service, Remote: k.Remote}
	for _, a := range s.Accounts() {
		if a.ID == k.Account {
			out.Account = a.Name
		}
	}
	if n := len(k.Versions); n > 0 && k.Versions[n-1].Number > 1 {
		out.Rotated = timeOrNil(k.Versions[n-1].Made)
	}
	switch {
	case k.Damaged:
		out.State = "damaged"
	case !k.DeleteAt.IsZero():
		out.State = "pending deletion"
	case k.Disabled:
		out.State = "disabled"
	}
	return out
}

func (s *service) listKeys(ctx context.Context, _ admin.None) (*admin.KeyList, error) {
	seal, err := s.Keys.Root(ctx)
	if err != nil {
		return nil, err
	}
	out := &admin.KeyList{Seal: admin.SealState{Made: seal.Made, Opens: seal.Opens, Operators: seal.Operators, Current: seal.Current, Fingerprint: seal.Fingerprint}, Keys: []admin.KeyState{}}
	safety, err := s.Escrow.Safety(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range cmp.Or(s.Store.Status(ctx).Keys, &status.Keys{}).Risks {
		out.Seal.Risks = append(out.Seal.Risks, fmt.Sprintf("If %s is lost, cairn cannot read %s: %s.", r.Failure, r.Loses, r.Do))
	}
	if safety = cmp.Or(safety, &status.Keys{}); safety.Exposed != "" {
		out.Seal.Risks = append(out.Seal.Risks, strings.ToUpper(safety.Exposed[:1])+safety.Exposed[1:]+".")
	}
	out.Seal.Exported, out.Seal.Unsaved = safety.Exported, safety.Unsaved
	keys, _, err := s.Keys.Keys(ctx, "", "", keysShownMax)
	if err != nil {
		return nil, err
	}
	names := map[string][]string{} // aliases by key
	for _, a := range s.Accounts() {
		aliases, _, err := s.Keys.Aliases(ctx, a.ID, "", "", keysShownMax)
		if err != nil {
			return nil, err
		}
		for _, alias := range aliases {
			names[alias.Key] = append(names[alias.Key], alias.Name)
		}
	}
	for _, k := range keys {
		state := s.keyState(k)
		state.Aliases = names[k.ID]
		out.Keys = append(out.Keys, state)
	}
	services, err := s.Keys.Services(ctx)
	for _, o := range services {
		out.Services = append(out.Services, admin.KeyServiceRow{Name: o.Name, Kind: o.Kind, URL: o.URL, Mount: o.Mount, Namespace: o.Namespace, Region: o.Region, CA: o.CA})
	}
	return out, err
}

func (s *service) getKey(ctx context.Context, name string) (*admin.KeyState, error) {
	k, err := s.findKey(ctx, name)
	if err != nil {
		return nil, err
	}
	out := s.keyState(k)
	if k.Account != "" {
		aliases, _, err := s.Keys.Aliases(ctx, k.Account, k.ID, "", keysShownMax)
		if err != nil {
			return nil, err
		}
		for _, a := range aliases {
			out.Aliases = append(out.Aliases, a.Name)
		}
	}
	buckets, err := s.Keys.Dependents(ctx, k.ID)
	if err != nil {
		return nil, err
	}
	for _, b := range buckets {
		name, err := s.BucketName(ctx, b)
		if errs.Is(err, errs.NoSuchBucket) {
			continue // it was deleted in the meantime
		}
		if err != nil {
			return nil, err
		}
		out.Buckets = append(out.Buckets, name)
	}
	return &out, nil
}

func (s *service) createKey(ctx context.Context, spec *admin.KeySpec) (*admin.KeyState, error) {
	account := ""
	for _, a := range s.Accounts() {
		if a.Name == spec.Account || spec.Account == "" && a.Name == config.RootName {
			account = a.ID
		}
	}
	if account == "" {
		return nil, errs.New(errs.NotFound, "", spec.Account, "there is no such account")
	}
	k, err := s.Keys.Create(ctx, kms.Spec{Account: account, Description: spec.Description, Service: spec.Service, Remote: spec.Remote})
	if err != nil {
		return nil, err
	}
	out := s.keyState(k)
	if spec.Alias != "" {
		name := "alias/" + strings.TrimPrefix(spec.Alias, "alias/")
		if err := s.Keys.SetAlias(ctx, account, name, k.ID, false); err != nil {
			return nil, errs.Newf(errs.KindOf(err), "", k.ID, "the key was created, but it has no alias: %s", err)
		}
		out.Aliases = []string{name}
	}
	return &out, nil
}

func (s *service) changeKey(ctx context.Context, in admin.KeyChange) (*admin.KeyChanged, error) {
	out := &admin.KeyChanged{}
	if in.Name == admin.MetadataName && in.Change == admin.KeyRotate {
		return out, s.Store.RotateMetadataKeys()
	}
	if in.Name == admin.SealName {
		if in.Change != admin.KeyRotate {
			return nil, errs.New(errs.InvalidArgument, "", in.Name, "the seal key can be rotated and nothing else")
		}
		defer s.Escrow.CheckFiles() // seals the keys of metadata files again, before the operator deletes the old key
		return out, s.Keys.RotateSeal(ctx)
	}
	id := storeKey // created at its first use
	if in.Name != storeKey {
		k, err := s.findKey(ctx, in.Name)
		if err != nil {
			return nil, err
		}
		id = k.ID
	}
	var err error
	switch in.Change {
	case admin.KeyRotate:
		out.Rewrapped, err = s.Keys.Rotate(ctx, id)
	case admin.KeyEnable, admin.KeyDisable:
		err = s.Keys.SetDisabled(ctx, id, in.Change == admin.KeyDisable)
	case admin.KeyDelete:
		var at time.Time
		at, err = s.Keys.ScheduleDeletion(ctx, id, in.Days)
		out.DeleteAt = timeOrNil(at)
	case admin.KeyKeep:
		err = s.Keys.CancelDeletion(ctx, id)
	default:
		err = errs.New(errs.InvalidArgument, "", in.Change, "is nothing that can be done with a key")
	}
	return out, err
}

func (s *service) exportKeys(ctx context.Context, names []string, file *admin.ExportFile) (export []byte, receipt *admin.ExportReceipt, err error) {
	var ids []string
	for _, name := range names {
		k, err := s.findKey(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		ids = append(ids, k.ID)
	}
	s.Logger.Warn("exporting encryption keys", "keys", len(names), "all", len(names) == 0)
	switch {
	case len(ids) > 0:
		export, err = s.Keys.Export(ctx, ids...)
	case file == nil:
		export, err = s.Escrow.Export(ctx)
	default:
		receipt = &admin.ExportReceipt{Endangered: s.Escrow.Endangers(file.Boot, topology.Disks(file.Disks))}
		export, receipt.At, receipt.Secrets, err = s.Escrow.Prepare(ctx)
	}
	return export, receipt, err
}

func (s *service) confirmExport(ctx context.Context, receipt *admin.ExportReceipt) error {
	return s.Escrow.Record(ctx, receipt.At, receipt.Secrets)
}

func (s *service) importKeys(ctx context.Context, backup []byte) (*admin.KeysImported, error) {
	out, err := s.Escrow.Import(ctx, backup)
	if err != nil {
		return nil, err
	}
	return &admin.KeysImported{Ring: out.Ring, Added: out.Added, There: out.There, Refused: out.Refused}, nil
}

func (s *service) putKeyService(ctx context.Context, spec *admin.KeyServiceSpec) error {
	o := &kms.ExternalService{Name: spec.Name, Kind: spec.Kind, URL: spec.URL, Mount: spec.Mount, Namespace: spec.Namespace, Region: spec.Region, CA: spec.CA, Secrets: spec.Secrets}
	return s.Keys.PutService(ctx, o, spec.Probe)
}
