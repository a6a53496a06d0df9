package config

// AdminURL returns the URL of an admin address, with or without TLS.
func AdminURL(address string, secure bool) string {
	if secure {
		return "https://" + address
	}
	return "http://" + address
}
