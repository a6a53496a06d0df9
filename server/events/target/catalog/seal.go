package catalog

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Seal seals a secret of a target; Unseal is its inverse.
func Seal(k seal.Key, targetName, setting, secret string) []byte {
	return sealWith(&k, targetName, setting, secret)
}

func sealWith(k *seal.Key, targetName, setting, secret string) []byte {
	return k.Seal([]byte(secret), purpose(targetName, setting))
}

// Unseal returns all secrets of a target. Corrupt: a secret was sealed with another key, or for another target or
// setting, or is damaged.
func Unseal(k seal.Key, t *metapb.SysTarget) (map[string]string, error) {
	return unsealWith(&k, t)
}

func unsealWith(k *seal.Key, t *metapb.SysTarget) (map[string]string, error) {
	secrets := make(map[string]string, len(t.GetSecrets()))
	for _, s := range t.GetSecrets() {
		plain, err := k.Open(s.Sealed, purpose(t.Name, s.Name))
		if err != nil {
			return nil, errs.Newf(errs.Corrupt, "target.unseal", t.Name, "the secret %q %v: configure the target again", s.Name, err)
		}
		secrets[s.Name] = string(plain)
	}
	return secrets, nil
}

// purpose binds a sealed secret to its target and setting. Names of targets contain no NUL, so every pair has a
// different purpose.
func purpose(targetName, setting string) string { return targetName + "\x00" + setting }
