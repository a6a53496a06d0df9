package core

import (
	"crypto/aes"
	"crypto/cipher"
	"strings"
	"testing"

	"cairn/server/config"
	"cairn/server/status/conditions"
)

func TestStandardCryptoTurnsOffAllAssembly(t *testing.T) {
	c := &Core{cfg: config.Config{StandardCrypto: true}}
	if err := c.chooseCryptography(); err != nil || c.WideGCM != nil || len(c.assemblyInUse()) > 0 {
		t.Errorf("got the assembly %v (error: %v), want none", c.assemblyInUse(), err)
	}
}

func TestFailedSelfTestIsReported(t *testing.T) {
	c := &Core{}
	if err := c.chooseCryptography(); err != nil || conditions.CryptoFault(c.WideGCM.Fault()).Text != "" {
		t.Fatalf("got the error %v and the fault %v, want neither", err, c.WideGCM.Fault())
	}
	if !c.WideGCM.On() {
		t.Skip("this processor does not run the assembly")
	}
	block, err := aes.NewCipher(make([]byte, 16))
	if err != nil {
		t.Fatal(err)
	}
	std, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	c.WideGCM.Widen(std, make([]byte, 32)) // another key gives other results, as a faulty processor would
	text, names := conditions.CryptoFault(c.WideGCM.Fault()).Text, strings.Join(c.assemblyInUse(), " ")
	if !strings.Contains(text, "--standard-crypto") || strings.Contains(names, "AES-GCM") {
		t.Errorf("got the warning %q and the assembly %q, want advice to use --standard-crypto, and no AES-GCM", text, names)
	}
}
