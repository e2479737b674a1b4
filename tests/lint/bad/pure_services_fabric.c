#include <weft/send.h>
