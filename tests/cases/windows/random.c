/* Wine 8 lacks the library from which Rust takes random bytes. Windows has it, so this is only for the tests. */
#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL ProcessPrng(BYTE *bytes, SIZE_T count) { return RtlGenRandom(bytes, count); }
