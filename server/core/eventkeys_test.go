package core

import (
	"strings"
	"testing"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/events/target/catalog"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

func TestOwnSealKeyProtectsTargetsOfAClusterWithoutTLS(t *testing.T) {
	tier.CI(t)
	fs, secrets := memfs.New(), map[string]string{"secret": "sesame"}
	first, second := strings.Repeat("1", 64), strings.Repeat("2", 64)
	for _, keys := range []string{"", first, second + "\n" + first, second} {
		if keys != "" {
			t.Setenv("CAIRN_SEAL_KEY", keys)
		}
		c, err := openFirst(t, fs, true, "127.0.0.1:9002")
		testkit.Must(t, err)
		<-c.Controller.Ready()
		if keys == "" {
			hook := &metapb.SysTarget{Name: "hook", Kind: "webhook", Settings: []*metapb.KV{{Name: "url", Value: "http://hook.invalid/"}}}
			testkit.Must(t, c.Events.AddTarget(t.Context(), hook, secrets, false))
		}
		if same, err := c.Events.HasSecrets(t.Context(), "hook", secrets); !same || err != nil {
			t.Errorf("with the keys %q: got %v, want the target's secret", keys, err)
		}
		testkit.Must(t, c.node.takeOverTargets(t.Context()))
		var targets []*metapb.SysTarget
		testkit.Must(t, c.Meta.System(t.Context(), func(r sysstate.Reader) (err error) {
			targets, err = r.Targets()
			return err
		}))
		if _, err := catalog.Unseal(c.node.keysOf(eventKeyLabel)[0], targets[0]); keys != "" && err == nil {
			t.Errorf("with the keys %q, the store's ID opens the secret, want it to need the seal key", keys)
		}
		testkit.Must(t, c.Close())
	}
}
