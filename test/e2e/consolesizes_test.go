//go:build e2e

package e2e

import (
	"fmt"
	"testing"

	"cairn/server/status"
)

func TestConsoleShowsSizesLikeTheCommands(t *testing.T) {
	t.Parallel()
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	w := startChrome(t).tab(1280, 800)
	w.open("http://" + at + "/")
	w.signIn(p.access, p.secret)
	const module = `import(performance.getEntriesByType('resource').find((e) => e.name.endsWith('/api.js')).name.replace(/api.js$/, 'format.js'))`
	for _, n := range []int64{0, 1000, 1024, 1280, 60_000, 100_000, 200_000, 1<<20 - 1, 5e9, 4e12, 1 << 50, 1 << 60, -200_000} {
		var got string
		if err := w.run(fmt.Sprintf("%s.then((format) => format.bytes(%d))", module, n), &got); err != nil || got != status.Bytes(n) {
			t.Errorf("%d bytes: want %q, got %q (%v)", n, status.Bytes(n), got, err)
		}
	}
}
