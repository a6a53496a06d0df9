package core

import (
	"context"
	"encoding/json"
)

// offsiteSecrets returns the keys and credentials that a restore on other machines needs.
func (c *Core) offsiteSecrets(ctx context.Context) (json.RawMessage, error) {
	return c.Keys.Export(ctx)
}
