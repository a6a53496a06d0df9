//go:build e2e

package e2e

import "testing"

// A server of rclone 1.60 deletes its own uploads by version ID.
func TestRcloneRenamesInAVersionedBucket(t *testing.T) {
	t.Parallel()
	s, addr := newRecipeShell(t, start(t)), freePorts(t, 1)[0]
	s.run(t, `cairn bucket create files --versioning
cairn user create webdav --bucket files --prefix team/ --read-write --delete-versions > webdav.env
rclone config create store s3 provider=Other env_auth=true endpoint=http://`+s.server.host)
	s.serve(t, ". ./webdav.env; rclone serve webdav store:files/team --addr "+addr)
	waitPort(t, addr)
	s.writeFile(t, "report", []byte("text"))
	s.run(t, "curl -fsS http://"+addr+"/draft -T report")
	s.run(t, "curl -fsS http://"+addr+"/draft -X MOVE -H 'Destination: /final'")
	s.wantKeys(t, "team/", "team/final")
}
