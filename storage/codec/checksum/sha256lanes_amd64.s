//go:build !purego

#include "textflag.h"
#include "lanes_amd64.h"

// SHA-256 of several messages side by side (FIPS 180-4).

// The constants of the 64 rounds: the first 32 bits behind the point of the cube roots of the first 64 primes.

DATA sha256K<>+0(SB)/8, $0x71374491428a2f98
DATA sha256K<>+8(SB)/8, $0xe9b5dba5b5c0fbcf
DATA sha256K<>+16(SB)/8, $0x59f111f13956c25b
DATA sha256K<>+24(SB)/8, $0xab1c5ed5923f82a4
DATA sha256K<>+32(SB)/8, $0x12835b01d807aa98
DATA sha256K<>+40(SB)/8, $0x550c7dc3243185be
DATA sha256K<>+48(SB)/8, $0x80deb1fe72be5d74
DATA sha256K<>+56(SB)/8, $0xc19bf1749bdc06a7
DATA sha256K<>+64(SB)/8, $0xefbe4786e49b69c1
DATA sha256K<>+72(SB)/8, $0x240ca1cc0fc19dc6
DATA sha256K<>+80(SB)/8, $0x4a7484aa2de92c6f
DATA sha256K<>+88(SB)/8, $0x76f988da5cb0a9dc
DATA sha256K<>+96(SB)/8, $0xa831c66d983e5152
DATA sha256K<>+104(SB)/8, $0xbf597fc7b00327c8
DATA sha256K<>+112(SB)/8, $0xd5a79147c6e00bf3
DATA sha256K<>+120(SB)/8, $0x1429296706ca6351
DATA sha256K<>+128(SB)/8, $0x2e1b213827b70a85
DATA sha256K<>+136(SB)/8, $0x53380d134d2c6dfc
DATA sha256K<>+144(SB)/8, $0x766a0abb650a7354
DATA sha256K<>+152(SB)/8, $0x92722c8581c2c92e
DATA sha256K<>+160(SB)/8, $0xa81a664ba2bfe8a1
DATA sha256K<>+168(SB)/8, $0xc76c51a3c24b8b70
DATA sha256K<>+176(SB)/8, $0xd6990624d192e819
DATA sha256K<>+184(SB)/8, $0x106aa070f40e3585
DATA sha256K<>+192(SB)/8, $0x1e376c0819a4c116
DATA sha256K<>+200(SB)/8, $0x34b0bcb52748774c
DATA sha256K<>+208(SB)/8, $0x4ed8aa4a391c0cb3
DATA sha256K<>+216(SB)/8, $0x682e6ff35b9cca4f
DATA sha256K<>+224(SB)/8, $0x78a5636f748f82ee
DATA sha256K<>+232(SB)/8, $0x8cc7020884c87814
DATA sha256K<>+240(SB)/8, $0xa4506ceb90befffa
DATA sha256K<>+248(SB)/8, $0xc67178f2bef9a3f7
GLOBL sha256K<>(SB), (NOPTR+RODATA), $256

// Words are big endian.
DATA sha256Turn<>+0(SB)/8, $0x0405060700010203
DATA sha256Turn<>+8(SB)/8, $0x0c0d0e0f08090a0b
GLOBL sha256Turn<>(SB), (NOPTR+RODATA), $16

// AVX-512, 16 lanes. Z0 to Z7 are a to h, Z16 to Z31 the last 16 words of the schedule; Z8 to Z11 are scratch, Z15 turns words.

// MIX256 is x rotated by three amounts, xored, in Z8.
#define MIX256(x, r0, r1, r2) \
	VPRORD     $r0, x, Z8;         \
	VPRORD     $r1, x, Z9;         \
	VPRORD     $r2, x, Z10;        \
	VPTERNLOGD $0x96, Z9, Z10, Z8

// ROUND256 takes f where e is 1, else g (0xca), and what most of a, b and c are (0xe8).
#define ROUND256(a, b, c, d, e, f, g, h, word, constant) \
	VPADDD.BCST constant(AX), h, h; \
	VPADDD      word, h, h;         \
	MIX256(e, 6, 11, 25);           \
	VMOVDQA32   e, Z11;             \
	VPTERNLOGD  $0xca, g, f, Z11;   \
	VPADDD      Z8, h, h;           \
	VPADDD      Z11, h, h;          \
	VPADDD      h, d, d;            \
	MIX256(a, 2, 13, 22);           \
	VMOVDQA32   a, Z11;             \
	VPTERNLOGD  $0xe8, c, b, Z11;   \
	VPADDD      Z8, h, h;           \
	VPADDD      Z11, h, h

// NEXT256 makes a word of the schedule in place of the one 16 before: next is the one behind that, w7 and w2 are 7 and 2 before it.
#define NEXT256(word, next, w7, w2) \
	VPRORD     $7, next, Z8;       \
	VPRORD     $18, next, Z9;      \
	VPSRLD     $3, next, Z10;      \
	VPTERNLOGD $0x96, Z9, Z10, Z8; \
	VPADDD     Z8, word, word;     \
	VPRORD     $17, w2, Z8;        \
	VPRORD     $19, w2, Z9;        \
	VPSRLD     $10, w2, Z10;       \
	VPTERNLOGD $0x96, Z9, Z10, Z8; \
	VPADDD     Z8, word, word;     \
	VPADDD     w7, word, word

#define TAKE256(from, row) \
	LOAD16(from, row);    \
	VPSHUFB Z15, row, row

// func sha256Lanes16(state *laneStates, from *[16]*byte, blocks int)
TEXT ·sha256Lanes16(SB), NOSPLIT, $0-24
	MOVQ            state+0(FP), DI
	MOVQ            from+8(FP), SI
	MOVQ            blocks+16(FP), DX
	LEAQ            sha256K<>(SB), AX
	VBROADCASTI32X4 sha256Turn<>(SB), Z15
	SHLQ            $6, DX
	XORQ            CX, CX
	VMOVDQU32       0(DI), Z0
	VMOVDQU32       64(DI), Z1
	VMOVDQU32       128(DI), Z2
	VMOVDQU32       192(DI), Z3
	VMOVDQU32       256(DI), Z4
	VMOVDQU32       320(DI), Z5
	VMOVDQU32       384(DI), Z6
	VMOVDQU32       448(DI), Z7

next:
	TAKE256(0, Z16)
	TAKE256(8, Z17)
	TAKE256(16, Z18)
	TAKE256(24, Z19)
	TAKE256(32, Z20)
	TAKE256(40, Z21)
	TAKE256(48, Z22)
	TAKE256(56, Z23)
	TAKE256(64, Z24)
	TAKE256(72, Z25)
	TAKE256(80, Z26)
	TAKE256(88, Z27)
	TAKE256(96, Z28)
	TAKE256(104, Z29)
	TAKE256(112, Z30)
	TAKE256(120, Z31)
	TURN16(Z16, Z17, Z18, Z19)
	TURN16(Z20, Z21, Z22, Z23)
	TURN16(Z24, Z25, Z26, Z27)
	TURN16(Z28, Z29, Z30, Z31)
	JOIN16(Z16, Z20, Z24, Z28)
	JOIN16(Z17, Z21, Z25, Z29)
	JOIN16(Z18, Z22, Z26, Z30)
	JOIN16(Z19, Z23, Z27, Z31)

	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z16, 0)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z17, 4)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z18, 8)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z19, 12)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z20, 16)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z21, 20)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z22, 24)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z23, 28)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z24, 32)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z25, 36)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z26, 40)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z27, 44)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z28, 48)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z29, 52)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z30, 56)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z31, 60)
	NEXT256(Z16, Z17, Z25, Z30)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z16, 64)
	NEXT256(Z17, Z18, Z26, Z31)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z17, 68)
	NEXT256(Z18, Z19, Z27, Z16)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z18, 72)
	NEXT256(Z19, Z20, Z28, Z17)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z19, 76)
	NEXT256(Z20, Z21, Z29, Z18)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z20, 80)
	NEXT256(Z21, Z22, Z30, Z19)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z21, 84)
	NEXT256(Z22, Z23, Z31, Z20)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z22, 88)
	NEXT256(Z23, Z24, Z16, Z21)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z23, 92)
	NEXT256(Z24, Z25, Z17, Z22)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z24, 96)
	NEXT256(Z25, Z26, Z18, Z23)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z25, 100)
	NEXT256(Z26, Z27, Z19, Z24)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z26, 104)
	NEXT256(Z27, Z28, Z20, Z25)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z27, 108)
	NEXT256(Z28, Z29, Z21, Z26)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z28, 112)
	NEXT256(Z29, Z30, Z22, Z27)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z29, 116)
	NEXT256(Z30, Z31, Z23, Z28)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z30, 120)
	NEXT256(Z31, Z16, Z24, Z29)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z31, 124)
	NEXT256(Z16, Z17, Z25, Z30)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z16, 128)
	NEXT256(Z17, Z18, Z26, Z31)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z17, 132)
	NEXT256(Z18, Z19, Z27, Z16)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z18, 136)
	NEXT256(Z19, Z20, Z28, Z17)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z19, 140)
	NEXT256(Z20, Z21, Z29, Z18)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z20, 144)
	NEXT256(Z21, Z22, Z30, Z19)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z21, 148)
	NEXT256(Z22, Z23, Z31, Z20)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z22, 152)
	NEXT256(Z23, Z24, Z16, Z21)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z23, 156)
	NEXT256(Z24, Z25, Z17, Z22)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z24, 160)
	NEXT256(Z25, Z26, Z18, Z23)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z25, 164)
	NEXT256(Z26, Z27, Z19, Z24)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z26, 168)
	NEXT256(Z27, Z28, Z20, Z25)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z27, 172)
	NEXT256(Z28, Z29, Z21, Z26)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z28, 176)
	NEXT256(Z29, Z30, Z22, Z27)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z29, 180)
	NEXT256(Z30, Z31, Z23, Z28)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z30, 184)
	NEXT256(Z31, Z16, Z24, Z29)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z31, 188)
	NEXT256(Z16, Z17, Z25, Z30)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z16, 192)
	NEXT256(Z17, Z18, Z26, Z31)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z17, 196)
	NEXT256(Z18, Z19, Z27, Z16)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z18, 200)
	NEXT256(Z19, Z20, Z28, Z17)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z19, 204)
	NEXT256(Z20, Z21, Z29, Z18)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z20, 208)
	NEXT256(Z21, Z22, Z30, Z19)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z21, 212)
	NEXT256(Z22, Z23, Z31, Z20)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z22, 216)
	NEXT256(Z23, Z24, Z16, Z21)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z23, 220)
	NEXT256(Z24, Z25, Z17, Z22)
	ROUND256(Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z24, 224)
	NEXT256(Z25, Z26, Z18, Z23)
	ROUND256(Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z6, Z25, 228)
	NEXT256(Z26, Z27, Z19, Z24)
	ROUND256(Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z5, Z26, 232)
	NEXT256(Z27, Z28, Z20, Z25)
	ROUND256(Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z4, Z27, 236)
	NEXT256(Z28, Z29, Z21, Z26)
	ROUND256(Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z3, Z28, 240)
	NEXT256(Z29, Z30, Z22, Z27)
	ROUND256(Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z2, Z29, 244)
	NEXT256(Z30, Z31, Z23, Z28)
	ROUND256(Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z1, Z30, 248)
	NEXT256(Z31, Z16, Z24, Z29)
	ROUND256(Z1, Z2, Z3, Z4, Z5, Z6, Z7, Z0, Z31, 252)

	VPADDD    0(DI), Z0, Z0
	VPADDD    64(DI), Z1, Z1
	VPADDD    128(DI), Z2, Z2
	VPADDD    192(DI), Z3, Z3
	VPADDD    256(DI), Z4, Z4
	VPADDD    320(DI), Z5, Z5
	VPADDD    384(DI), Z6, Z6
	VPADDD    448(DI), Z7, Z7
	VMOVDQU32 Z0, 0(DI)
	VMOVDQU32 Z1, 64(DI)
	VMOVDQU32 Z2, 128(DI)
	VMOVDQU32 Z3, 192(DI)
	VMOVDQU32 Z4, 256(DI)
	VMOVDQU32 Z5, 320(DI)
	VMOVDQU32 Z6, 384(DI)
	VMOVDQU32 Z7, 448(DI)
	ADDQ      $64, CX
	CMPQ      CX, DX
	JB        next
	VZEROUPPER
	RET

// Two messages with the SHA instructions. X1 and X2 are the state of the first one, and X3 to X6 its last 16 words of the schedule.
// X7, X8 and X9 to X12 are the same for the second one. X0 and X13 are scratch, X14 turns words.

// TAKE2 reads four words of each message.
#define TAKE2(at, first, second) \
	MOVOU  at(SI), first;  \
	MOVOU  at(BX), second; \
	PSHUFB X14, first;     \
	PSHUFB X14, second

// FOUR does four rounds of one message.
#define FOUR(constants, abef, cdgh, words) \
	MOVOU       constants(AX), X0; \
	PADDD       words, X0;         \
	SHA256RNDS2 X0, abef, cdgh;    \
	PSHUFD      $0x0e, X0, X0;     \
	SHA256RNDS2 X0, cdgh, abef

#define ROUNDS2(constants, first, second) \
	FOUR(constants, X1, X2, first); \
	FOUR(constants, X7, X8, second)

// NEXT4 makes four words of the schedule in place of those 16 before. w12, w8 and w4 begin that many words before them.
#define NEXT4(words, w12, w8, w4) \
	SHA256MSG1 w12, words;  \
	MOVO       w4, X13;     \
	PALIGNR    $4, w8, X13; \
	PADDD      X13, words;  \
	SHA256MSG2 w4, words

// SIXTEEN2 does 16 rounds of both messages, and makes the words for the next 16.
#define SIXTEEN2(k0, k1, k2, k3) \
	ROUNDS2(k0, X3, X9);      \
	NEXT4(X3, X4, X5, X6);    \
	NEXT4(X9, X10, X11, X12); \
	ROUNDS2(k1, X4, X10);     \
	NEXT4(X4, X5, X6, X3);    \
	NEXT4(X10, X11, X12, X9); \
	ROUNDS2(k2, X5, X11);     \
	NEXT4(X5, X6, X3, X4);    \
	NEXT4(X11, X12, X9, X10); \
	ROUNDS2(k3, X6, X12);     \
	NEXT4(X6, X3, X4, X5);    \
	NEXT4(X12, X9, X10, X11)

// KEEP2 adds the state before the block, and stores the result.
#define KEEP2(at, state) \
	MOVOU at(DI), X13; \
	PADDD X13, state;  \
	MOVOU state, at(DI)

// func sha256Pair(state *[2][8]uint32, first, second *byte, blocks int)
TEXT ·sha256Pair(SB), NOSPLIT, $0-32
	MOVQ  state+0(FP), DI
	MOVQ  first+8(FP), SI
	MOVQ  second+16(FP), BX
	MOVQ  blocks+24(FP), DX
	LEAQ  sha256K<>(SB), AX
	MOVOU sha256Turn<>(SB), X14
	MOVOU 0(DI), X1
	MOVOU 16(DI), X2
	MOVOU 32(DI), X7
	MOVOU 48(DI), X8

next2:
	TAKE2(0, X3, X9)
	TAKE2(16, X4, X10)
	TAKE2(32, X5, X11)
	TAKE2(48, X6, X12)
	SIXTEEN2(0, 16, 32, 48)
	SIXTEEN2(64, 80, 96, 112)
	SIXTEEN2(128, 144, 160, 176)
	ROUNDS2(192, X3, X9)
	ROUNDS2(208, X4, X10)
	ROUNDS2(224, X5, X11)
	ROUNDS2(240, X6, X12)
	KEEP2(0, X1)
	KEEP2(16, X2)
	KEEP2(32, X7)
	KEEP2(48, X8)
	ADDQ $64, SI
	ADDQ $64, BX
	DECQ DX
	JNZ  next2
	RET
