package kms

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/storage/base/errs"
)

// ServiceHealth is the availability of a key service.
type ServiceHealth string

// Values of ServiceHealth.
const (
	Reachable   ServiceHealth = "reachable"
	Refused     ServiceHealth = "refused"     // it responds, but rejects the credentials or the use of a key
	Unreachable ServiceHealth = "unreachable" // no response, or not that of a key service
)

// ServiceState is the last result of WatchServices for a key service.
type ServiceState struct {
	Name   string
	Health ServiceHealth
	Why    string // the error; empty if Reachable
	// Expires is when the service stops accepting the store's token. It is zero if the token never expires, if cairn
	// renews it before, or if the service does not report it.
	Expires time.Time
}

// Renewer is an optional interface of a Wrapper whose credentials expire.
type Renewer interface {
	// Renew renews the credentials if half of their lifetime is over. It returns when they expire, or zero if they do not
	// expire or can be renewed again. Call it once a minute.
	Renew(ctx context.Context) (time.Time, error)
}

const (
	// statesMax is how long the states of key services are valid. Only one node watches the services, and it can be a
	// different one later.
	statesMax = 5 * time.Minute
	// watchedMax is how many keys of a service are tried. A service that rejects its credentials rejects all keys, so the
	// first ones are enough.
	watchedMax = 20
)

// watched is the last result of WatchServices.
type watched struct {
	mu     sync.Mutex
	at     time.Time
	states []ServiceState
}

// ServiceStates returns the states of all key services by name. It sends no requests: it returns the results of
// WatchServices on this node in the last minutes. On nodes that do not watch the services, it returns nothing.
func (s *Service) ServiceStates() []ServiceState {
	s.watched.mu.Lock()
	defer s.watched.mu.Unlock()
	if time.Since(s.watched.at) > statesMax {
		return nil
	}
	return slices.Clone(s.watched.states)
}

// WatchServices renews the credentials for all key services and tries their keys, for ServiceStates. One node in the
// store is enough. Without it, an expired token would go unnoticed until a client needs one of the keys.
func (s *Service) WatchServices(ctx context.Context) error {
	list, err := s.Services(ctx)
	if err != nil {
		return err
	}
	keys := map[string][]string{} // by service
	if len(list) > 0 {
		err = s.eachMaster(ctx, func(id string, row *masterRow) error {
			if len(keys[row.Service]) < watchedMax && row.Service != "" && !row.Disabled && row.DeleteAt.IsZero() {
				keys[row.Service] = append(keys[row.Service], id)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	states := make([]ServiceState, 0, len(list))
	var all sync.WaitGroup
	for _, o := range list {
		c, err := s.client(ctx, o.Name)
		if Is(err, KeyUnavailable) { // removed meanwhile, or the store lacks its seal key, which is another problem
			continue
		}
		if err != nil && !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.InvalidArgument) {
			return err
		}
		states = append(states, ServiceState{Name: o.Name})
		state := &states[len(states)-1]
		if err != nil {
			state.found(err)
			continue
		}
		all.Go(func() { s.watch(ctx, c, keys[o.Name], state) })
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	slices.SortFunc(states, func(a, b ServiceState) int { return strings.Compare(a.Name, b.Name) })
	s.watched.mu.Lock()
	defer s.watched.mu.Unlock()
	s.watched.at, s.watched.states = time.Now(), states
	return nil
}

// watch checks one key service. A rejected key is more important than a token that cannot be renewed.
func (s *Service) watch(ctx context.Context, c *client, keys []string, state *ServiceState) {
	var err error
	if r, ok := c.Wrapper.(Renewer); ok {
		renew, cancel := context.WithTimeout(ctx, askMax)
		defer cancel()
		state.Expires, err = r.Renew(renew)
	}
	for _, id := range keys {
		if e := s.tryKey(ctx, id); e != nil {
			err = e
			break
		}
	}
	state.found(err)
}

func (s *ServiceState) found(err error) {
	switch {
	case err == nil:
		s.Health = Reachable
		return
	case isRefusal(err):
		s.Health = Refused
	default:
		s.Health = Unreachable
	}
	s.Why = reason(err)
}

// tryKey makes the key service of a master key encrypt and decrypt with it, unless it did so in the last minutes. It
// returns only errors of the service.
func (s *Service) tryKey(ctx context.Context, id string) error {
	m, err := s.byID(ctx, id)
	if err != nil || m.usable() != nil || m.row.Service == "" {
		return nil
	}
	if _, _, err = s.wrapped(ctx, m); Is(err, InvalidState) || Is(err, InvalidCiphertext) || Is(err, DependencyTimeout) {
		return err
	}
	return nil
}
