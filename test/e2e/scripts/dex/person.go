package main

import (
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/dexidp/dex/connector"
	"github.com/dexidp/dex/connector/mock"
	"github.com/sirupsen/logrus"
)

// person is the connector behind Dex: its mock user, who can change teams and be disabled.
type person struct {
	connector.CallbackConnector
	moved, disabled atomic.Bool
}

func (p *person) Open(_ string, logger logrus.FieldLogger) (connector.Connector, error) {
	p.CallbackConnector = mock.NewCallbackConnector(logger).(connector.CallbackConnector)
	return p, nil
}

func (p *person) HandleCallback(s connector.Scopes, r *http.Request) (connector.Identity, error) {
	id, err := p.CallbackConnector.HandleCallback(s, r)
	if p.moved.Load() {
		id.Groups = []string{"editors"}
	}
	if p.disabled.Load() {
		err = errors.New("the user is disabled")
	}
	return id, err
}

func (p *person) move() error    { p.moved.Store(true); return nil }
func (p *person) disable() error { p.disabled.Store(true); return nil }
