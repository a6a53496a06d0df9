//go:build !purego

#include "textflag.h"
#include "lanes_amd64.h"

// MD5 of many messages side by side (RFC 1321): word i of lane j lies in element j of a vector, so each step of the
// algorithm is done for all lanes by the instructions that one takes.

// The constants of the 64 steps: 2^32 times the absolute value of sin(step).
DATA md5K<>+0(SB)/8, $0xe8c7b756d76aa478
DATA md5K<>+8(SB)/8, $0xc1bdceee242070db
DATA md5K<>+16(SB)/8, $0x4787c62af57c0faf
DATA md5K<>+24(SB)/8, $0xfd469501a8304613
DATA md5K<>+32(SB)/8, $0x8b44f7af698098d8
DATA md5K<>+40(SB)/8, $0x895cd7beffff5bb1
DATA md5K<>+48(SB)/8, $0xfd9871936b901122
DATA md5K<>+56(SB)/8, $0x49b40821a679438e
DATA md5K<>+64(SB)/8, $0xc040b340f61e2562
DATA md5K<>+72(SB)/8, $0xe9b6c7aa265e5a51
DATA md5K<>+80(SB)/8, $0x02441453d62f105d
DATA md5K<>+88(SB)/8, $0xe7d3fbc8d8a1e681
DATA md5K<>+96(SB)/8, $0xc33707d621e1cde6
DATA md5K<>+104(SB)/8, $0x455a14edf4d50d87
DATA md5K<>+112(SB)/8, $0xfcefa3f8a9e3e905
DATA md5K<>+120(SB)/8, $0x8d2a4c8a676f02d9
DATA md5K<>+128(SB)/8, $0x8771f681fffa3942
DATA md5K<>+136(SB)/8, $0xfde5380c6d9d6122
DATA md5K<>+144(SB)/8, $0x4bdecfa9a4beea44
DATA md5K<>+152(SB)/8, $0xbebfbc70f6bb4b60
DATA md5K<>+160(SB)/8, $0xeaa127fa289b7ec6
DATA md5K<>+168(SB)/8, $0x04881d05d4ef3085
DATA md5K<>+176(SB)/8, $0xe6db99e5d9d4d039
DATA md5K<>+184(SB)/8, $0xc4ac56651fa27cf8
DATA md5K<>+192(SB)/8, $0x432aff97f4292244
DATA md5K<>+200(SB)/8, $0xfc93a039ab9423a7
DATA md5K<>+208(SB)/8, $0x8f0ccc92655b59c3
DATA md5K<>+216(SB)/8, $0x85845dd1ffeff47d
DATA md5K<>+224(SB)/8, $0xfe2ce6e06fa87e4f
DATA md5K<>+232(SB)/8, $0x4e0811a1a3014314
DATA md5K<>+240(SB)/8, $0xbd3af235f7537e82
DATA md5K<>+248(SB)/8, $0xeb86d3912ad7d2bb
GLOBL md5K<>(SB), (NOPTR+RODATA), $256


// AVX-512, 16 lanes. Z0 to Z3 are a to d, Z4 to Z7 what they were before the block, Z16 to Z31 its words; Z8 to Z11 are scratch.

// STEP16 is a = b + (a + f(b, c, d) + word + constant <<< shift). The table of f is for the bits d, c, b of an index.
#define STEP16(table, a, b, c, d, word, constant, shift) \
	VMOVDQA32   d, Z8;              \
	VPADDD.BCST constant(AX), a, a; \
	VPADDD      word, a, a;         \
	VPTERNLOGD  $table, b, c, Z8;   \
	VPADDD      Z8, a, a;           \
	VPROLD      $shift, a, a;       \
	VPADDD      b, a, a

// func md5Lanes16(state *laneStates, from *[16]*byte, blocks int)
TEXT ·md5Lanes16(SB), NOSPLIT, $0-24
	MOVQ      state+0(FP), DI
	MOVQ      from+8(FP), SI
	MOVQ      blocks+16(FP), DX
	LEAQ      md5K<>(SB), AX
	VMOVDQU32 0(DI), Z0
	VMOVDQU32 64(DI), Z1
	VMOVDQU32 128(DI), Z2
	VMOVDQU32 192(DI), Z3
	SHLQ      $6, DX
	XORQ      CX, CX

next16:
	LOAD16(0, Z16)
	LOAD16(8, Z17)
	LOAD16(16, Z18)
	LOAD16(24, Z19)
	LOAD16(32, Z20)
	LOAD16(40, Z21)
	LOAD16(48, Z22)
	LOAD16(56, Z23)
	LOAD16(64, Z24)
	LOAD16(72, Z25)
	LOAD16(80, Z26)
	LOAD16(88, Z27)
	LOAD16(96, Z28)
	LOAD16(104, Z29)
	LOAD16(112, Z30)
	LOAD16(120, Z31)
	TURN16(Z16, Z17, Z18, Z19)
	TURN16(Z20, Z21, Z22, Z23)
	TURN16(Z24, Z25, Z26, Z27)
	TURN16(Z28, Z29, Z30, Z31)
	JOIN16(Z16, Z20, Z24, Z28)
	JOIN16(Z17, Z21, Z25, Z29)
	JOIN16(Z18, Z22, Z26, Z30)
	JOIN16(Z19, Z23, Z27, Z31)
	VMOVDQA32 Z0, Z4
	VMOVDQA32 Z1, Z5
	VMOVDQA32 Z2, Z6
	VMOVDQA32 Z3, Z7

	STEP16(0xd8, Z0, Z1, Z2, Z3, Z16, 0, 7)
	STEP16(0xd8, Z3, Z0, Z1, Z2, Z17, 4, 12)
	STEP16(0xd8, Z2, Z3, Z0, Z1, Z18, 8, 17)
	STEP16(0xd8, Z1, Z2, Z3, Z0, Z19, 12, 22)
	STEP16(0xd8, Z0, Z1, Z2, Z3, Z20, 16, 7)
	STEP16(0xd8, Z3, Z0, Z1, Z2, Z21, 20, 12)
	STEP16(0xd8, Z2, Z3, Z0, Z1, Z22, 24, 17)
	STEP16(0xd8, Z1, Z2, Z3, Z0, Z23, 28, 22)
	STEP16(0xd8, Z0, Z1, Z2, Z3, Z24, 32, 7)
	STEP16(0xd8, Z3, Z0, Z1, Z2, Z25, 36, 12)
	STEP16(0xd8, Z2, Z3, Z0, Z1, Z26, 40, 17)
	STEP16(0xd8, Z1, Z2, Z3, Z0, Z27, 44, 22)
	STEP16(0xd8, Z0, Z1, Z2, Z3, Z28, 48, 7)
	STEP16(0xd8, Z3, Z0, Z1, Z2, Z29, 52, 12)
	STEP16(0xd8, Z2, Z3, Z0, Z1, Z30, 56, 17)
	STEP16(0xd8, Z1, Z2, Z3, Z0, Z31, 60, 22)

	STEP16(0xac, Z0, Z1, Z2, Z3, Z17, 64, 5)
	STEP16(0xac, Z3, Z0, Z1, Z2, Z22, 68, 9)
	STEP16(0xac, Z2, Z3, Z0, Z1, Z27, 72, 14)
	STEP16(0xac, Z1, Z2, Z3, Z0, Z16, 76, 20)
	STEP16(0xac, Z0, Z1, Z2, Z3, Z21, 80, 5)
	STEP16(0xac, Z3, Z0, Z1, Z2, Z26, 84, 9)
	STEP16(0xac, Z2, Z3, Z0, Z1, Z31, 88, 14)
	STEP16(0xac, Z1, Z2, Z3, Z0, Z20, 92, 20)
	STEP16(0xac, Z0, Z1, Z2, Z3, Z25, 96, 5)
	STEP16(0xac, Z3, Z0, Z1, Z2, Z30, 100, 9)
	STEP16(0xac, Z2, Z3, Z0, Z1, Z19, 104, 14)
	STEP16(0xac, Z1, Z2, Z3, Z0, Z24, 108, 20)
	STEP16(0xac, Z0, Z1, Z2, Z3, Z29, 112, 5)
	STEP16(0xac, Z3, Z0, Z1, Z2, Z18, 116, 9)
	STEP16(0xac, Z2, Z3, Z0, Z1, Z23, 120, 14)
	STEP16(0xac, Z1, Z2, Z3, Z0, Z28, 124, 20)

	STEP16(0x96, Z0, Z1, Z2, Z3, Z21, 128, 4)
	STEP16(0x96, Z3, Z0, Z1, Z2, Z24, 132, 11)
	STEP16(0x96, Z2, Z3, Z0, Z1, Z27, 136, 16)
	STEP16(0x96, Z1, Z2, Z3, Z0, Z30, 140, 23)
	STEP16(0x96, Z0, Z1, Z2, Z3, Z17, 144, 4)
	STEP16(0x96, Z3, Z0, Z1, Z2, Z20, 148, 11)
	STEP16(0x96, Z2, Z3, Z0, Z1, Z23, 152, 16)
	STEP16(0x96, Z1, Z2, Z3, Z0, Z26, 156, 23)
	STEP16(0x96, Z0, Z1, Z2, Z3, Z29, 160, 4)
	STEP16(0x96, Z3, Z0, Z1, Z2, Z16, 164, 11)
	STEP16(0x96, Z2, Z3, Z0, Z1, Z19, 168, 16)
	STEP16(0x96, Z1, Z2, Z3, Z0, Z22, 172, 23)
	STEP16(0x96, Z0, Z1, Z2, Z3, Z25, 176, 4)
	STEP16(0x96, Z3, Z0, Z1, Z2, Z28, 180, 11)
	STEP16(0x96, Z2, Z3, Z0, Z1, Z31, 184, 16)
	STEP16(0x96, Z1, Z2, Z3, Z0, Z18, 188, 23)

	STEP16(0x63, Z0, Z1, Z2, Z3, Z16, 192, 6)
	STEP16(0x63, Z3, Z0, Z1, Z2, Z23, 196, 10)
	STEP16(0x63, Z2, Z3, Z0, Z1, Z30, 200, 15)
	STEP16(0x63, Z1, Z2, Z3, Z0, Z21, 204, 21)
	STEP16(0x63, Z0, Z1, Z2, Z3, Z28, 208, 6)
	STEP16(0x63, Z3, Z0, Z1, Z2, Z19, 212, 10)
	STEP16(0x63, Z2, Z3, Z0, Z1, Z26, 216, 15)
	STEP16(0x63, Z1, Z2, Z3, Z0, Z17, 220, 21)
	STEP16(0x63, Z0, Z1, Z2, Z3, Z24, 224, 6)
	STEP16(0x63, Z3, Z0, Z1, Z2, Z31, 228, 10)
	STEP16(0x63, Z2, Z3, Z0, Z1, Z22, 232, 15)
	STEP16(0x63, Z1, Z2, Z3, Z0, Z29, 236, 21)
	STEP16(0x63, Z0, Z1, Z2, Z3, Z20, 240, 6)
	STEP16(0x63, Z3, Z0, Z1, Z2, Z27, 244, 10)
	STEP16(0x63, Z2, Z3, Z0, Z1, Z18, 248, 15)
	STEP16(0x63, Z1, Z2, Z3, Z0, Z25, 252, 21)

	VPADDD Z4, Z0, Z0
	VPADDD Z5, Z1, Z1
	VPADDD Z6, Z2, Z2
	VPADDD Z7, Z3, Z3
	ADDQ   $64, CX
	CMPQ   CX, DX
	JB     next16

	VMOVDQU32 Z0, 0(DI)
	VMOVDQU32 Z1, 64(DI)
	VMOVDQU32 Z2, 128(DI)
	VMOVDQU32 Z3, 192(DI)
	VZEROUPPER
	RET

// AVX2, one or two groups of 8 lanes. Y0 to Y3 are a to d of the first group, and Y4 to Y7 of the second one. Their words are on the
// stack, 32 bytes each, at R9 and R10. During the steps, Y8 is scratch, Y9 is the constant, and Y15 is all ones.

// These add f(b, c, d) to a. They use b as late as possible, because the step before has only just computed it.
#define F8(a, b, c, d) \
	VPXOR  c, d, Y8;  \
	VPAND  b, Y8, Y8; \
	VPXOR  d, Y8, Y8; \
	VPADDD Y8, a, a

#define G8(a, b, c, d) \
	VPANDN c, d, Y8; \
	VPADDD Y8, a, a; \
	VPAND  b, d, Y8; \
	VPADDD Y8, a, a

#define H8(a, b, c, d) \
	VPXOR  c, d, Y8;  \
	VPXOR  b, Y8, Y8; \
	VPADDD Y8, a, a

#define I8(a, b, c, d) \
	VPXOR  Y15, d, Y8; \
	VPOR   b, Y8, Y8;  \
	VPXOR  c, Y8, Y8;  \
	VPADDD Y8, a, a

// STEP8 is a = b + (a + f(b, c, d) + word + constant <<< left).
#define STEP8(f, a, b, c, d, word, left, right) \
	VPADDD word, a, a;   \
	VPADDD Y9, a, a;     \
	f(a, b, c, d);       \
	VPSLLD $left, a, Y8; \
	VPSRLD $right, a, a; \
	VPOR   Y8, a, a;     \
	VPADDD b, a, a

#define ONCE(f, a, b, c, d, a2, b2, c2, d2, word, constant, left, right) \
	VPBROADCASTD constant(AX), Y9; \
	STEP8(f, a, b, c, d, word(R9), left, right)

#define TWICE(f, a, b, c, d, a2, b2, c2, d2, word, constant, left, right) \
	ONCE(f, a, b, c, d, a2, b2, c2, d2, word, constant, left, right); \
	STEP8(f, a2, b2, c2, d2, word(R10), left, right)

// STEPS8 does the steps of a block. step is ONCE or TWICE.
#define STEPS8(step) \
	VPCMPEQD Y15, Y15, Y15;                                     \
	step(F8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 0, 0, 7, 25);      \
	step(F8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 32, 4, 12, 20);    \
	step(F8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 64, 8, 17, 15);    \
	step(F8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 96, 12, 22, 10);   \
	step(F8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 128, 16, 7, 25);   \
	step(F8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 160, 20, 12, 20);  \
	step(F8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 192, 24, 17, 15);  \
	step(F8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 224, 28, 22, 10);  \
	step(F8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 256, 32, 7, 25);   \
	step(F8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 288, 36, 12, 20);  \
	step(F8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 320, 40, 17, 15);  \
	step(F8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 352, 44, 22, 10);  \
	step(F8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 384, 48, 7, 25);   \
	step(F8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 416, 52, 12, 20);  \
	step(F8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 448, 56, 17, 15);  \
	step(F8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 480, 60, 22, 10);  \
	step(G8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 32, 64, 5, 27);    \
	step(G8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 192, 68, 9, 23);   \
	step(G8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 352, 72, 14, 18);  \
	step(G8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 0, 76, 20, 12);    \
	step(G8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 160, 80, 5, 27);   \
	step(G8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 320, 84, 9, 23);   \
	step(G8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 480, 88, 14, 18);  \
	step(G8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 128, 92, 20, 12);  \
	step(G8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 288, 96, 5, 27);   \
	step(G8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 448, 100, 9, 23);  \
	step(G8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 96, 104, 14, 18);  \
	step(G8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 256, 108, 20, 12); \
	step(G8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 416, 112, 5, 27);  \
	step(G8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 64, 116, 9, 23);   \
	step(G8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 224, 120, 14, 18); \
	step(G8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 384, 124, 20, 12); \
	step(H8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 160, 128, 4, 28);  \
	step(H8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 256, 132, 11, 21); \
	step(H8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 352, 136, 16, 16); \
	step(H8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 448, 140, 23, 9);  \
	step(H8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 32, 144, 4, 28);   \
	step(H8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 128, 148, 11, 21); \
	step(H8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 224, 152, 16, 16); \
	step(H8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 320, 156, 23, 9);  \
	step(H8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 416, 160, 4, 28);  \
	step(H8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 0, 164, 11, 21);   \
	step(H8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 96, 168, 16, 16);  \
	step(H8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 192, 172, 23, 9);  \
	step(H8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 288, 176, 4, 28);  \
	step(H8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 384, 180, 11, 21); \
	step(H8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 480, 184, 16, 16); \
	step(H8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 64, 188, 23, 9);   \
	step(I8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 0, 192, 6, 26);    \
	step(I8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 224, 196, 10, 22); \
	step(I8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 448, 200, 15, 17); \
	step(I8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 160, 204, 21, 11); \
	step(I8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 384, 208, 6, 26);  \
	step(I8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 96, 212, 10, 22);  \
	step(I8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 320, 216, 15, 17); \
	step(I8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 32, 220, 21, 11);  \
	step(I8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 256, 224, 6, 26);  \
	step(I8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 480, 228, 10, 22); \
	step(I8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 192, 232, 15, 17); \
	step(I8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 416, 236, 21, 11); \
	step(I8, Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, 128, 240, 6, 26);  \
	step(I8, Y3, Y0, Y1, Y2, Y7, Y4, Y5, Y6, 352, 244, 10, 22); \
	step(I8, Y2, Y3, Y0, Y1, Y6, Y7, Y4, Y5, 64, 248, 15, 17);  \
	step(I8, Y1, Y2, Y3, Y0, Y5, Y6, Y7, Y4, 288, 252, 21, 11)

#define LOAD8(from, half, row) \
	MOVQ       from, R8;               \
	PREFETCHT0 (AHEAD+half)(R8)(CX*1); \
	VMOVDQU    half(R8)(CX*1), row

#define TURN8(r0, r1, r2, r3) \
	VPUNPCKLDQ  r1, r0, Y12;  \
	VPUNPCKHDQ  r1, r0, Y13;  \
	VPUNPCKLDQ  r3, r2, Y14;  \
	VPUNPCKHDQ  r3, r2, Y15;  \
	VPUNPCKLQDQ Y14, Y12, r0; \
	VPUNPCKHQDQ Y14, Y12, r1; \
	VPUNPCKLQDQ Y15, Y13, r2; \
	VPUNPCKHQDQ Y15, Y13, r3

#define JOIN8(r0, r1, low, high) \
	VPERM2I128 $0x20, r1, r0, Y12; \
	VPERM2I128 $0x31, r1, r0, Y13; \
	VMOVDQU    Y12, low;           \
	VMOVDQU    Y13, high

// WORDS8 turns half of the block of 8 lanes into 8 words on the stack. half is 0 or 32.
#define WORDS8(places, half, words) \
	LOAD8(0(places), half, Y4);                              \
	LOAD8(8(places), half, Y5);                              \
	LOAD8(16(places), half, Y6);                             \
	LOAD8(24(places), half, Y7);                             \
	LOAD8(32(places), half, Y8);                             \
	LOAD8(40(places), half, Y9);                             \
	LOAD8(48(places), half, Y10);                            \
	LOAD8(56(places), half, Y11);                            \
	TURN8(Y4, Y5, Y6, Y7);                                   \
	TURN8(Y8, Y9, Y10, Y11);                                 \
	JOIN8(Y4, Y8, (8*half+0)(words), (8*half+128)(words));   \
	JOIN8(Y5, Y9, (8*half+32)(words), (8*half+160)(words));  \
	JOIN8(Y6, Y10, (8*half+64)(words), (8*half+192)(words)); \
	JOIN8(Y7, Y11, (8*half+96)(words), (8*half+224)(words))

#define STATE8(state, a, b, c, d) \
	VMOVDQU 0(state), a;   \
	VMOVDQU 64(state), b;  \
	VMOVDQU 128(state), c; \
	VMOVDQU 192(state), d

// KEEP8 adds the state before the block, and stores the result.
#define KEEP8(state, a, b, c, d) \
	VPADDD  0(state), a, a;   \
	VPADDD  64(state), b, b;  \
	VPADDD  128(state), c, c; \
	VPADDD  192(state), d, d; \
	VMOVDQU a, 0(state);      \
	VMOVDQU b, 64(state);     \
	VMOVDQU c, 128(state);    \
	VMOVDQU d, 192(state)

// func md5Lanes8(state *laneStates, from *[16]*byte, blocks int)
TEXT ·md5Lanes8(SB), 0, $544-24
	MOVQ state+0(FP), DI
	MOVQ from+8(FP), SI
	MOVQ blocks+16(FP), DX
	LEAQ md5K<>(SB), AX
	LEAQ 31(SP), R9
	ANDQ $-32, R9
	SHLQ $6, DX
	XORQ CX, CX

next8:
	WORDS8(SI, 0, R9)
	WORDS8(SI, 32, R9)
	STATE8(DI, Y0, Y1, Y2, Y3)
	STEPS8(ONCE)
	KEEP8(DI, Y0, Y1, Y2, Y3)
	ADDQ $64, CX
	CMPQ CX, DX
	JB   next8
	VZEROUPPER
	RET

// func md5Lanes8Twice(state *laneStates, from *[16]*byte, blocks int)
TEXT ·md5Lanes8Twice(SB), 0, $1056-24
	MOVQ state+0(FP), DI
	MOVQ from+8(FP), SI
	MOVQ blocks+16(FP), DX
	LEAQ md5K<>(SB), AX
	LEAQ 31(SP), R9
	ANDQ $-32, R9
	LEAQ 512(R9), R10
	LEAQ 64(SI), R11  // the places of the second group
	LEAQ 32(DI), R12  // its state
	SHLQ $6, DX
	XORQ CX, CX

nextTwice:
	WORDS8(SI, 0, R9)
	WORDS8(SI, 32, R9)
	WORDS8(R11, 0, R10)
	WORDS8(R11, 32, R10)
	STATE8(DI, Y0, Y1, Y2, Y3)
	STATE8(R12, Y4, Y5, Y6, Y7)
	STEPS8(TWICE)
	KEEP8(DI, Y0, Y1, Y2, Y3)
	KEEP8(R12, Y4, Y5, Y6, Y7)
	ADDQ $64, CX
	CMPQ CX, DX
	JB   nextTwice
	VZEROUPPER
	RET
