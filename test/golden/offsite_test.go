//go:build integration

package golden

// offsite lets two stores use one bucket at a provider, one after the other.
func (o *observer) offsite() {
	const (
		cloud      = `{"kind": "s3", "endpoint": "$CLOUD", "no_tls": true, "access_key": "$ROOT", "secret_key": "$SECRET"}`
		passphrase = `"passphrase": "several words that nobody would guess"`
		backup     = `{"location": "cloud/backups", "every_seconds": 86400, "keep_days": 7, ` + passphrase + `}`
	)
	provider, first, second := startStore(o.t, ""), startStore(o.t, ""), startStore(o.t, "")
	o.values["CLOUD"] = "http://" + provider.s3
	first.put(rootKeys(), "/photos", "")
	first.put(rootKeys(), "/photos/a", "content")
	o.run(first, []step{
		{do: "GET /v1/backup/offsite (none)"},
		{do: "PUT /v1/backup/offsite (no such site)", body: backup},
		{do: "PUT /v1/backup/offsite (unknown field)", body: `{"nonsense": 1}`},
		{do: "PUT /v1/sites/{cloud}", body: cloud, varies: true},
		{do: "PUT /v1/backup/offsite", body: backup, varies: true},
		{do: "GET /v1/backup/offsite", varies: true, sends: []string{"[].backup", "[].schedule"}},
		{do: "cairn backup list --json -c $CONFIG", like: "GET /v1/backup/rounds .", varies: true},
		{do: "POST /v1/backup/key"},
	}...)
	rounds := o.run(first, step{do: "GET /v1/backup/rounds", varies: true, sends: []string{"[].rounds[]"}})
	o.keep("WRITER", `"writer": *"(.*?)"`, rounds)
	o.run(first, []step{
		{do: "DELETE /v1/backup/writers/{$WRITER} (this store)"},
		{do: "DELETE /v1/backup/offsite"},
	}...)
	first.stop()

	o.run(second, []step{
		{do: "PUT /v1/sites/{cloud} (second store)", body: cloud, varies: true},
		{do: "PUT /v1/backup/offsite (second store)", body: backup, varies: true},
		{do: "GET /v1/backup/offsite (second store)", varies: true, sends: []string{"[].backup", "[].other_writers[]"}},
		{do: "DELETE /v1/backup/writers/{$WRITER}"},
		{do: "PUT /v1/media/offsite", body: `{"assign": "GLACIER=cloud/cold", ` + passphrase + `}`, varies: true},
		{do: "PUT /v1/media/offsite (unknown field)", body: `{"nonsense": 1}`},
	}...)
	second.stop()
	provider.stop()
}
