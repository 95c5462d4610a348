# The checks for new C files. To silence one false finding, write /* NOLINT(CHECK): reason */ on its line.
WarningsAsErrors: '*'
Checks:
  - -*
  - bugprone-*
  - cert-flp30-c
  - clang-analyzer-*
  - misc-misleading-*
  - misc-misplaced-const
  - misc-static-assert
  - performance-type-promotion-in-math-fn
  - readability-duplicate-include
  - readability-else-after-return
  - readability-inconsistent-declaration-parameter-name
  - readability-misleading-indentation
  - readability-misplaced-array-index
  - readability-redundant-control-flow
  - readability-redundant-declaration
  - readability-redundant-function-ptr-dereference
  - readability-redundant-preprocessor
  # These reject the project's style or its macros.
  - -bugprone-assignment-in-if-condition
  - -bugprone-branch-clone # a chain of rules in their order may have one result twice
  - -bugprone-casting-through-void # container_of
  - -bugprone-easily-swappable-parameters
  - -bugprone-implicit-widening-of-multiplication-result # constants such as 60 * 1000
  - -bugprone-inc-dec-in-conditions # GS_ANY and GS_ALL
  - -bugprone-macro-parentheses # the arguments of tables and loop macros are types and names
  - -bugprone-multi-level-implicit-pointer-conversion # void * needs no cast in C
  - -bugprone-not-null-terminated-result # a slice has no terminator
  - -clang-analyzer-optin.* # padding, and { 0 } for a struct that begins with an enum
  - -clang-analyzer-security.ArrayBound # container_of
  - -clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling # glibc has no memcpy_s
  - -clang-analyzer-security.VAList # it does not recognize the va_start of C23
  - -clang-analyzer-unix.BlockInCriticalSection # it cannot see that a descriptor is non-blocking
CheckOptions:
  bugprone-narrowing-conversions.WarnOnEquivalentBitWidth: false
  bugprone-narrowing-conversions.WarnOnIntegerToFloatingPointNarrowingConversion: false
  bugprone-reserved-identifier.AllowedIdentifiers: '^__(wrap|real)_' # the linker's --wrap
  bugprone-sizeof-expression.WarnOnSizeOfPointerToAggregate: false # GS_VEC of pointers
  bugprone-unused-return-value.AllowCastToVoid: true
