package miniopolicy

import (
	"context"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// ServiceAccount is an additional access key of a user, with the user's permissions or fewer.
type ServiceAccount struct {
	AccessKey string
	Secret    string // not in results; for an update, "" keeps it
	Parent    string // the user; "": the account itself
	Policy    string // a document of MinIO that limits the permissions; "": no limit
	Disabled  bool
	Expires   time.Time // zero: never

	Name, Description string

	// ParentPolicies contains the documents of the policies that apply to Parent, if they are known. It is not stored.
	ParentPolicies [][]byte
	// KeepStatus means that an update has not set Disabled, which then describes only this key.
	KeepStatus bool `json:"-"`
}

// stored returns the parts that IAM stores, except the parent.
func (s *ServiceAccount) stored() (row iam.ServiceAccount, key iam.ChosenKey, notes []string, err error) {
	row = iam.ServiceAccount{Title: s.Name, Description: s.Description}
	if doc := []byte(s.Policy); !isBlank(doc) {
		var t Translation
		t, err = (&translator{limit: true}).identity(doc, s.ParentPolicies)
		row.Limit, row.Source, notes = t.Text, string(withoutBOM(doc)), append(t.Notes, t.TagNotes(false)...)
	}
	return row, iam.ChosenKey{ID: s.AccessKey, Secret: s.Secret, Inactive: s.Disabled, Expires: s.Expires}, notes, err
}

// Notes returns the notes of the translation of the policy, or why it cannot be translated.
func (s *ServiceAccount) Notes() ([]string, error) {
	_, _, notes, err := s.stored()
	return notes, err
}

// Limit returns the translation of the policy, or "" if there is none.
func (s *ServiceAccount) Limit() string {
	row, _, _, _ := s.stored() // Notes returns the error
	return row.Limit
}

// parentID returns iam.ServiceAccount.Parent for a user.
func (m Directory) parentID(ctx context.Context, parent string) (string, error) {
	if parent == "" {
		return m.d.Number(), nil
	}
	u, err := m.user(ctx, parent)
	if err != nil {
		return "", err
	}
	return u.ID, nil
}

// CreateServiceAccount creates a service account. It returns the notes of the translation of its policy. InvalidState:
// the access key is taken.
func (m Directory) CreateServiceAccount(ctx context.Context, s ServiceAccount) (notes []string, err error) {
	row, key, notes, err := s.stored()
	if err != nil {
		return nil, err
	}
	if row.Parent, err = m.parentID(ctx, s.Parent); err != nil {
		return nil, err
	}
	e, free, err := m.entity(ctx, iam.KindUser, s.AccessKey)
	if e != nil {
		return nil, exists("user or service account", s.AccessKey)
	} else if free == "" {
		return nil, err
	}
	return notes, m.d.Adopt(ctx, iam.Adoption{Kind: iam.KindUser, Name: free, Original: s.AccessKey, Key: &key, Service: &row})
}

func (m Directory) service(ctx context.Context, accessKey string) (*iam.Entity, iam.ChosenKey, error) {
	e, key, err := m.d.KeyOwner(ctx, accessKey)
	if errs.Is(err, errs.NotFound) || err == nil && e.Service == nil {
		err = errs.New(errs.NotFound, "", accessKey, "the service account does not exist")
	}
	return e, key, err
}

// UpdateServiceAccount replaces everything except the parent. Pass a changed result of ServiceAccount.
func (m Directory) UpdateServiceAccount(ctx context.Context, s ServiceAccount) (notes []string, err error) {
	e, old, err := m.service(ctx, s.AccessKey)
	if err != nil {
		return nil, err
	}
	if s.Secret == "" {
		s.Secret = old.Secret
	}
	row, key, notes, err := s.stored()
	if err != nil {
		return nil, err
	}
	key.KeyOnly = s.KeepStatus
	return notes, m.d.UpdateService(ctx, e.Name, row, key)
}

// ServiceAccount returns a service account. If its user was deleted, Parent is the unique ID of that user.
func (m Directory) ServiceAccount(ctx context.Context, accessKey string) (ServiceAccount, error) {
	e, key, err := m.service(ctx, accessKey)
	if err != nil {
		return ServiceAccount{}, err
	}
	s := ServiceAccount{AccessKey: accessKey, Policy: e.Service.Source, Disabled: key.Inactive, Expires: key.Expires, Name: e.Service.Title, Description: e.Service.Description}
	if e.Service.Parent == m.d.Number() {
		return s, nil
	}
	switch parent, err := m.d.ByID(ctx, e.Service.Parent); {
	case errs.Is(err, errs.NotFound):
		s.Parent = e.Service.Parent
	case err != nil:
		return s, err
	default:
		s.Parent = NameOf(parent)
	}
	return s, nil
}

// ServiceAccounts returns the service accounts of a user, or of the account itself for "".
func (m Directory) ServiceAccounts(ctx context.Context, parent string) (all []ServiceAccount, err error) {
	id, err := m.parentID(ctx, parent)
	if err != nil {
		return nil, err
	}
	return m.serviceAccounts(ctx, func(parentID string) bool { return parentID == id })
}

// AllServiceAccounts returns the service accounts of the account and of all its users.
func (m Directory) AllServiceAccounts(ctx context.Context) ([]ServiceAccount, error) {
	return m.serviceAccounts(ctx, func(string) bool { return true })
}

func (m Directory) serviceAccounts(ctx context.Context, wanted func(parentID string) bool) (all []ServiceAccount, err error) {
	err = m.each(ctx, iam.KindUser, func(e *iam.Entity) error {
		if e.Service == nil || !wanted(e.Service.Parent) {
			return nil
		}
		for _, key := range e.Keys {
			s, err := m.ServiceAccount(ctx, key)
			if err != nil {
				return err
			}
			all = append(all, s)
		}
		return nil
	})
	return all, err
}

// RemoveServiceAccount removes a service account.
func (m Directory) RemoveServiceAccount(ctx context.Context, accessKey string) error {
	e, _, err := m.service(ctx, accessKey)
	if err != nil {
		return err
	}
	return m.d.Erase(ctx, e.Name)
}
