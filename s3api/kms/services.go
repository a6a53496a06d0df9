package kms

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// servicesMax is the maximum number of key services.
const servicesMax = 20

// Kinds of key services.
const (
	KindVault = "vault" // a transit engine of Vault or OpenBao
	KindAWS   = "aws"   // AWS's KMS API
)

func (o *ExternalService) check() error {
	u, err := url.Parse(o.URL)
	switch {
	case !isAliasName(o.Name) || len(o.Name) > 64 || strings.Contains(o.Name, "/"):
		return refuse(Validation, "A key service has a name of 1 to 64 letters, digits, - and _")
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return refuse(Validation, "The address of a key service is a URL like https://vault.example.com:8200")
	case o.Kind != KindVault && o.Kind != KindAWS:
		return refuse(Validation, "A key service is %s or %s", KindVault, KindAWS)
	}
	return nil
}

// PutService adds or replaces a key service. If probe is not empty, PutService first tests that the service encrypts
// and decrypts with its key of this name.
func (s *Service) PutService(ctx context.Context, o *ExternalService, probe string) error {
	if err := o.check(); err != nil {
		return err
	}
	if s.external.open == nil {
		return refuse(Unsupported, "There are no key services here")
	}
	w, err := s.external.open(o)
	if err != nil {
		return err
	}
	if probe != "" {
		if err := try(ctx, w, probe); err != nil {
			return err
		}
	}
	ring, err := s.ringKey(ctx)
	if err != nil {
		return err
	}
	text, err := json.Marshal(o.Secrets)
	if err != nil {
		return err
	}
	names := 0
	if err := s.each(ctx, servicesPrefix, "", func(key string, _ []byte) (bool, error) { names++; return key != serviceKey(o.Name), nil }); err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		row, err := get[serviceRow](t, serviceKey(o.Name))
		if err != nil && !errs.Is(err, errs.Corrupt) { // a damaged one is replaced
			return err
		}
		if err == nil && row == nil && names >= servicesMax {
			return refuse(LimitExceeded, "There are %d key services, and no more can be", servicesMax)
		}
		return t.put(serviceKey(o.Name), &serviceRow{ExternalService: *o, Sealed: ring.Seal(text, servicePurpose(o.Name)), Made: s.now()})
	})
}

// try tests that a key service encrypts and decrypts.
func try(ctx context.Context, w Wrapper, key string) error {
	ctx, cancel := context.WithTimeout(ctx, askMax)
	defer cancel()
	const text = "cairn asks whether it works here" // 32 bytes
	sealed, err := w.Wrap(ctx, key, []byte(text))
	if err != nil {
		return err
	}
	opened, err := w.Unwrap(ctx, key, sealed)
	if err == nil && string(opened) != text {
		err = errs.New(errs.Other, "kms", key, "the key service opens something else than it has sealed")
	}
	return err
}

// Services returns the key services, without their secrets.
func (s *Service) Services(ctx context.Context) (list []ExternalService, err error) {
	err = s.each(ctx, servicesPrefix, "", func(key string, value []byte) (bool, error) {
		row := &serviceRow{}
		if err := decode(key, value, row); err != nil {
			s.report(key, err)
			row.ExternalService = ExternalService{Name: strings.TrimPrefix(key, servicesPrefix)}
		}
		list = append(list, row.ExternalService)
		return true, nil
	})
	return list, err
}

// removeTries limits how often RemoveService starts over because a key was created in the service.
const removeTries = 10

// RemoveService removes a key service that no master key uses.
func (s *Service) RemoveService(ctx context.Context, name string) error {
	for range removeTries {
		var before []rows.Seen
		err := s.view(ctx, func(t *tx) error {
			there, err := t.Has(serviceKey(name))
			if before = t.Seen(); err == nil && !there {
				err = refuse(StoreNotFound, "There is no key service %s", clip(name))
			}
			return err
		})
		if err != nil {
			return err
		}
		err = s.eachMaster(ctx, func(id string, row *masterRow) error {
			if row.Service == name {
				return refuse(StoreHasKeys, "%s is stored there: delete it first, or its data becomes unreadable", s.arn(row.Account, "key/"+id))
			}
			return nil
		})
		if err != nil {
			return err
		}
		same := false
		err = s.change(ctx, func(t *tx) error {
			// create writes the row of the service, so a changed row can mean a new key since the search.
			if same, err = t.Unchanged(before); err != nil || !same {
				return err
			}
			return t.remove(serviceKey(name))
		})
		if err != nil || same {
			return err
		}
	}
	return errs.New(errs.Conflict, operation, name, "keys are being created at this key service: try again later")
}

// eachMaster calls fn for every master key that can be read, and reports the others.
func (s *Service) eachMaster(ctx context.Context, fn func(id string, row *masterRow) error) error {
	return s.each(ctx, mastersPrefix, "", func(key string, value []byte) (bool, error) {
		row := &masterRow{}
		if err := decode(key, value, row); err != nil {
			s.report(key, err)
			return true, nil
		}
		return true, fn(strings.TrimPrefix(key, mastersPrefix), row)
	})
}
